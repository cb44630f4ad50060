package catalog

import (
	"context"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	maxContentType = 256
	// maxDeadline is the end of the year 9999, the last time that RFC 3339 can express.
	maxDeadline meta.Micros = 253402300800e6 - 1
)

// Expires reports whether a stream with these settings deletes itself.
func (c StreamConfig) Expires() bool { return c.TTL != 0 || c.ExpiresAt != 0 }

// hasHTTPSettings reports whether c has a content type, an expiry or the mark of a closed stream.
func (c StreamConfig) hasHTTPSettings() bool { return c.ContentType != "" || c.Expires() || c.Closed }

// keepHTTPSettings returns c with the fields of old that an update cannot change.
func (c StreamConfig) keepHTTPSettings(old StreamConfig) StreamConfig {
	c.ContentType, c.TTL, c.ExpiresAt, c.Closed = old.ContentType, old.TTL, old.ExpiresAt, old.Closed
	return c
}

func (c StreamConfig) validateHTTP() error {
	switch {
	case len(c.ContentType) > maxContentType || strings.ContainsFunc(c.ContentType, func(r rune) bool { return r < ' ' || r > '~' }):
		return invalidSetting("content_type", "is not valid: use at most %d printable ASCII characters", maxContentType)
	case c.TTL != 0 && c.ExpiresAt != 0:
		return meta.Invalidf("a stream cannot have both a TTL and a time of expiry: set one of them")
	case c.ExpiresAt < 0 || c.ExpiresAt > maxDeadline:
		return meta.Invalidf("the time of expiry is out of range: use the years 1970 to 9999")
	}
	return checkTTL("ttl", c.TTL)
}

func checkTTL(field string, ttl time.Duration) error {
	return quantity{formatAge, "short", "long"}.check(field, int64(ttl), int64(time.Millisecond), int64(100*365*day))
}

// ttlIn returns the TTL of a new stream in a namespace. A stream that inherits no retention by age inherits no TTL
// either, nor does one under Kafka's rules. A copy keeps the settings of its original.
func (w CreateStream) ttlIn(ns NamespaceConfig) time.Duration {
	if w.NoTTL || w.Filling || w.Config.Expires() || w.Config.Compact || w.Config.UnlimitedAge || w.Config.KafkaRules {
		return w.Config.TTL
	}
	return ns.DefaultTTL
}

// NoteClosed records that the caller has closed every shard of a stream, which can then gain no
// more. It returns the stream's current row. That is not closed if the stream has gained shards
// since seen was read. Errors: meta.ErrNotFound.
func (x Streams) NoteClosed(ctx context.Context, seen StreamRow) (StreamRow, error) {
	return x.setClosed(ctx, seen, true)
}

// NoteOpen undoes [Streams.NoteClosed] after a shard has lost its close. Errors: meta.ErrNotFound.
func (x Streams) NoteOpen(ctx context.Context, seen StreamRow) error {
	_, err := x.setClosed(ctx, seen, false)
	return err
}

func (x Streams) setClosed(ctx context.Context, seen StreamRow, closed bool) (StreamRow, error) {
	return change(ctx, x.c, "record the closure of stream "+seen.Name.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, seen.Name)
		if err == nil && row.Incarnation != seen.Incarnation {
			return StreamRow{}, errIncarnationGone(seen.Name, seen.Incarnation)
		}
		if err != nil || row.Config.Closed == closed || row.Shards != seen.Shards {
			return row, err
		}
		read := kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row))
		row.Config.Closed = closed
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{If: read, Then: []kvstore.Op{{Key: streamKey(row.Name), Value: EncodeStream(row)}}})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}

func errIncarnationGone(n meta.StreamName, incarnation meta.Incarnation) error {
	return meta.Errorf(meta.ErrNotFound, "%w", meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", n, incarnation))
}

// refuseToKeep fails if new settings promise to keep the records of a stream that its namespace's default TTL deletes.
func (x Streams) refuseToKeep(ctx context.Context, row StreamRow, next StreamConfig) error {
	was := row.Config
	if keeps := next.Compact && !was.Compact || next.UnlimitedAge && !was.UnlimitedAge; !keeps || was.TTL == 0 {
		return nil
	}
	ns, err := x.c.Namespace(ctx, row.Name.Namespace)
	if err != nil || ns.Config.DefaultTTL != was.TTL {
		return err
	}
	return meta.Invalidf("stream %s has the default TTL of its namespace, which would delete it despite these settings: create a stream with them instead", row.Name)
}
