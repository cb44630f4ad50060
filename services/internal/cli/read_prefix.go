package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// streamPollInterval is how often a read looks for new streams.
const streamPollInterval = 500 * time.Millisecond

func isStreamMissing(err error) bool {
	return errors.Is(err, sdk.ErrNotFound) || errors.Is(err, sdk.ErrStreamDeleted)
}

// fromCreation returns the start for a stream that was created after the command began. All its
// records are new, so a start relative to the end means its first record.
func (r *recordReader) fromCreation() unit.Position {
	if r.from.Kind == unit.Latest || r.from.Kind == unit.FromEnd {
		return unit.Position{Kind: unit.Earliest}
	}
	return r.from
}

// awaitStream waits until the stream exists.
func (r *recordReader) awaitStream(ctx context.Context) error {
	for first := true; ; first = false {
		asking, cancel := r.bounded(ctx)
		_, err := r.client.GetStream(asking, r.name)
		cancel()
		if !isStreamMissing(err) {
			return err
		}
		if first {
			r.from = r.fromCreation()
			r.meter.warnf("%s does not exist yet; waiting for it", r.name)
		}
		job.Sleep(ctx, streamPollInterval)
	}
}

// matches returns the streams that have the prefix, by name. If there are none, it fails unless
// mayBeEmpty is set.
func (r *recordReader) matches(ctx context.Context, mayBeEmpty bool) ([]*sdk.Stream, error) {
	ctx, timeout, cancel := r.timeouts().listing(ctx)
	defer cancel()
	var streams []*sdk.Stream
	namespace, prefix, _ := strings.Cut(r.name, "/")
	for s, err := range paged(timeout, r.client.Streams(ctx, namespace, prefix)) {
		if errors.Is(err, sdk.ErrNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		streams = append(streams, s)
	}
	if len(streams) == 0 && !mayBeEmpty {
		return nil, fmt.Errorf("no stream matches %s*: \"varve stream list\" shows the streams", r.name)
	}
	return streams, nil
}

// prefixRead reads the streams that have a prefix. A stream that fails is reported and does not
// stop the others.
type prefixRead struct {
	*recordReader
	stop   context.CancelCauseFunc
	failed atomic.Int64
}

func (r *recordReader) readPrefix(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p, f := &prefixRead{recordReader: r, stop: stop}, r.flags
	follows := f.follow || f.waitForRecords > 0
	streams, err := r.matches(ctx, follows || f.waitForStream)
	if err != nil || f.limit == 0 {
		return err
	}
	if len(streams) == 0 {
		r.from = r.fromCreation()
		r.meter.warnf("no stream matches %s* yet; waiting for one", r.name)
	}
	for len(streams) == 0 && f.waitForStream {
		job.Sleep(ctx, streamPollInterval)
		if streams, err = r.matches(ctx, true); err != nil {
			return err
		}
	}
	if follows {
		stop(p.follow(ctx, streams))
	} else {
		for i := 0; i < len(streams) && ctx.Err() == nil; i++ {
			p.read(ctx, streams[i], startOption(r.from))
		}
		stop(errLimitReached)
	}
	err = context.Cause(ctx)
	if n := p.failed.Load(); n > 0 && errors.Is(err, errLimitReached) {
		return fmt.Errorf("%s could not be read to the end; see the warnings above", unit.Count(n, "stream"))
	}
	return err
}

// read prints one stream.
func (p *prefixRead) read(ctx context.Context, s *sdk.Stream, start sdk.ReadOption) {
	options := append(p.options(), start, sdk.InIncarnation(s.GetIncarnation()))
	err := p.out.copy(s.GetName(), p.client.Read(ctx, s.GetName(), options...))
	_, ofStream := errors.AsType[*sdk.Error](err)
	switch {
	case err == nil || ctx.Err() != nil:
	case !ofStream:
		p.stop(err) // The output has failed or is complete.
	case isStreamMissing(err):
		p.meter.warnf("%s was deleted", s.GetName())
	default:
		p.failed.Add(1)
		p.meter.warnf("%v", p.advise(err))
	}
}

// follow reads all streams at once, and adds the streams that are created later. It returns
// errLimitReached when --limit, --wait or --until ends the read.
func (p *prefixRead) follow(ctx context.Context, streams []*sdk.Stream) (err error) {
	var readers sync.WaitGroup
	var running atomic.Int64
	defer func() {
		p.stop(err)
		readers.Wait()
	}()
	type identity struct {
		name        string
		incarnation uint64
	}
	known, from := map[identity]bool{}, p.from
	began := time.Now()
	for {
		listed := make(map[identity]bool, len(streams))
		for _, s := range streams {
			id, start := identity{s.GetName(), s.GetIncarnation()}, startOption(from)
			if listed[id] = true; !known[id] {
				running.Add(1)
				readers.Go(func() {
					defer running.Add(-1)
					p.read(ctx, s, start)
				})
			}
		}
		known, from = listed, p.fromCreation()
		waited := !p.flags.follow && time.Since(began) >= p.flags.waitForRecords
		if running.Load() == 0 && (waited || p.until != nil && time.Now().After(p.until.Time)) {
			return errLimitReached
		}
		if err := p.out.flush(); err != nil {
			return err
		}
		job.Sleep(ctx, streamPollInterval)
		if streams, err = p.matches(ctx, true); err != nil {
			return err
		}
	}
}
