package tiering

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/pack"
)

// client makes the requests that all parts of a [Store] share. It retries them, counts them,
// and reports the damage that they meet.
type client struct {
	opt       Options
	bucket    bucket.Bucket
	downloads *download.Downloader
	count     counters
	reports   chan *DamagedError // See [Mender.Reports].

	random sync.Mutex // guards opt.Rand
}

// passing reports whether trying again may help.
func passing(err error) bool {
	return errors.Is(err, meta.ErrUnavailable) || errors.Is(err, meta.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// retry runs op until it succeeds, fails for good, ctx ends, or for has passed (0:
// no limit), with growing pauses and jitter. When it gives up, the error is op's
// last one, or a [meta.ErrUnavailable] that says what was waited for.
func retry[T any](ctx context.Context, c *client, limit time.Duration, op func() (T, error), again func(error) bool, notify backoff.Notify) (T, error) {
	var last error
	b := backoff.NewExponentialBackOff()
	b.InitialInterval = min(200*time.Millisecond, c.opt.RetryMax)
	b.MaxInterval = c.opt.RetryMax
	v, err := backoff.Retry(ctx, func() (T, error) {
		v, err := op()
		last = err
		progress := progressOf(ctx)
		if err == nil && progress != nil {
			progress.Add(1)
		}
		if err != nil && (ctx.Err() != nil || progress != nil || !again(err)) {
			err = backoff.Permanent(err)
		}
		return v, err
	}, backoff.WithBackOff(b), backoff.WithMaxElapsedTime(limit), backoff.WithNotify(notify))
	switch {
	case err == nil:
		stall.Progress(ctx)
		return v, nil
	case last == nil:
		return v, meta.Errorf(meta.ErrUnavailable, "bucket %s: %w", c.bucket.Location(), err)
	case ctx.Err() != nil && !errors.Is(last, ctx.Err()):
		return v, meta.Errorf(meta.ErrUnavailable, "stopped retrying (%w) after: %w", context.Cause(ctx), last)
	}
	return v, last
}

func (c *client) countGetRetry(error, time.Duration) { c.count.getRetries.Add(1) }

// Exists asks for an object by its key, so a listing that omits it does not matter.
func (c *client) Exists(ctx context.Context, key string) (bool, error) {
	_, err := retry(ctx, c, c.opt.FetchFor, func() (struct{}, error) {
		ctx, cancel := context.WithTimeout(ctx, c.opt.GetTimeout)
		defer cancel()
		_, err := c.bucket.Head(ctx, key)
		return struct{}{}, err
	}, untilRefused(), c.countGetRetry)
	if missing(err) {
		return false, nil
	}
	return err == nil, err
}

// load reads a whole small object. Errors name it.
func (c *client) load(ctx context.Context, key string) ([]byte, error) {
	b, err := c.downloads.Load(ctx, key, maxDocument)
	return b, c.name(err, &meta.SegmentRef{Key: key}, 0, 0, 0, 0)
}

// PutSmall stores an immutable object of which anyone may be the writer, and is
// content when the same bytes lie there already. It tries until ctx ends or the store
// keeps refusing.
func (c *client) PutSmall(ctx context.Context, key string, data []byte) error {
	sum := crc.Sum(data)
	op := func() (struct{}, error) {
		rctx, cancel := stall.WithTimeout(ctx, c.opt.GetTimeout)
		defer cancel()
		_, err := c.bucket.Put(rctx, key, bucket.Bytes(data), bucket.PutOptions{IfAbsent: true, CRC32C: &sum})
		if errors.Is(err, bucket.ErrExists) {
			err = c.same(rctx, key, data)
		}
		return struct{}{}, err
	}
	_, err := retry(ctx, c, 0, op, untilRefused(), func(err error, wait time.Duration) {
		if f := c.opt.Events.UploadRetry; f != nil {
			f(key, err, wait)
		}
	})
	return err
}

// same reports whether an object holds exactly these bytes. It replaces a corrupt document.
func (c *client) same(ctx context.Context, key string, data []byte) error {
	got, _, err := c.bucket.Load(ctx, key, maxDocument)
	if (err == nil || errors.Is(err, meta.ErrCorrupt)) && !bytes.Equal(got, data) && corruptCopy(got, data) {
		again, _, err := c.bucket.Load(ctx, key, maxDocument)
		if err != nil && !errors.Is(err, meta.ErrCorrupt) {
			return err
		}
		if !bytes.Equal(again, got) { // The damage was in the response.
			return meta.Errorf(meta.ErrUnavailable, "two reads of object %s in %s differ", key, c.bucket.Location())
		}
		_, err = c.bucket.Put(ctx, key, bucket.Bytes(data), bucket.PutOptions{})
		return err
	}
	if err != nil {
		return err
	}
	if !bytes.Equal(got, data) {
		return meta.Errorf(meta.ErrConflict, "object %s in %s already exists with different content: %d bytes, want %d; another process writes to this prefix", key, c.bucket.Location(), len(got), len(data))
	}
	return nil
}

// largePack is the size above which the compactor sends a pack over several connections.
const largePack = 16 << 20

// Upload uploads an object under a key that no other writer uses. It calls newKey for each attempt.
func (c *client) Upload(ctx context.Context, data []byte, newKey func() (pack.Key, error)) (pack.Key, error) {
	sum := crc.Sum(data)
	var key pack.Key
	op := func() (_ pack.Key, err error) {
		if key, err = newKey(); err != nil {
			return key, err
		}
		ctx, cancel := stall.WithTimeout(ctx, c.opt.UploadTimeout)
		defer cancel()
		parallel := key.Kind == pack.Rewritten && len(data) > largePack
		info, err := c.bucket.Put(ctx, key.String(), bucket.Bytes(data), bucket.PutOptions{CRC32C: &sum, Parallel: parallel})
		if err == nil && (info.Size != int64(len(data)) || info.CRC32C != sum) {
			err = meta.Errorf(meta.ErrCorrupt, "upload of %s: the store holds %d bytes with checksum %08x, but %d bytes with checksum %08x were sent", key, info.Size, info.CRC32C, len(data), sum)
		}
		return key, err
	}
	temporary := untilRefused()
	return retry(ctx, c, 0, op, func(err error) bool { return temporary(err) || errors.Is(err, meta.ErrCorrupt) }, func(err error, wait time.Duration) {
		c.count.uploadRetries.Add(1)
		if f := c.opt.Events.UploadRetry; f != nil {
			f(key.String(), err, wait)
		}
	})
}

// CountUpload adds an object that holds records to the [Stats].
func (c *client) CountUpload(bytes int64) {
	c.count.uploads.Add(1)
	c.count.uploadBytes.Add(uint64(bytes))
}

// NewID returns a random id for an object.
func (c *client) NewID() (uuid.UUID, error) {
	c.random.Lock()
	defer c.random.Unlock()
	return uuid.NewRandomFromReader(c.opt.Rand)
}

// Damaged reports that n bytes of an object, from an offset on, are corrupt. It returns a [*DamagedError].
func (c *client) Damaged(key string, at, n int64, cause error) error {
	return c.damaged(&DamagedError{Key: key, At: at, Len: n, Err: cause})
}

func (c *client) damaged(e *DamagedError) error {
	c.count.damaged.Add(1)
	c.report(e)
	if f := c.opt.Events.Damaged; f != nil {
		f(e.Key, e)
	}
	return e
}

func (c *client) report(e *DamagedError) {
	select {
	case c.reports <- e:
	default:
	}
}

// name turns a corruption into an error that names object, bytes and records.
func (c *client) name(err error, ref *meta.SegmentRef, at, n int64, first, next meta.Offset) error {
	if err == nil || !errors.Is(err, meta.ErrCorrupt) {
		return err
	}
	return c.damaged(&DamagedError{Key: ref.Key, At: at, Len: n, First: first, Next: next, Err: err})
}
