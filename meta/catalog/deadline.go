package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// A stream that expires has one key in each of these folders, written in one transaction. Neither
// is exported, so a restore starts each TTL again.
const (
	dirLifetimes = "lifetimes/" // The deadline, by stream.
	dirDeadlines = "deadlines/" // The stream, by deadline.
)

// Deadlines has the times at which streams with a TTL or a time of expiry are deleted.
type Deadlines struct{ c *Catalog }

// Deadline is the time at which one incarnation of a stream is deleted.
type Deadline struct {
	At          meta.Micros // Zero for a TTL that has not started; see [Deadlines.Postpone].
	Name        meta.StreamName
	Incarnation meta.Incarnation
}

func (d Deadline) stream() string      { return d.Name.Escaped() + "/" + meta.Hex(d.Incarnation) }
func (d Deadline) lifetimeKey() string { return dirLifetimes + d.stream() }
func (d Deadline) indexKey() string    { return dirDeadlines + meta.Hex(uint64(d.At)) + "/" + d.stream() }

func (d Deadline) put() []kvstore.Op {
	return []kvstore.Op{{Key: d.lifetimeKey(), Value: encodeNumber(uint64(d.At))}, {Key: d.indexKey(), Value: encodeNumber(uint64(compactionLevel))}}
}

func (d Deadline) remove() []kvstore.Op {
	return []kvstore.Op{{Key: d.lifetimeKey(), Delete: true}, {Key: d.indexKey(), Delete: true}}
}

// firstDeadline returns the operations that give a new or restored stream its deadline, if it expires.
func firstDeadline(row StreamRow, ofTTL meta.Micros) []kvstore.Op {
	if !row.Config.Expires() {
		return nil
	}
	return Deadline{cmp.Or(row.Config.ExpiresAt, ofTTL), row.Name, row.Incarnation}.put()
}

func parseDeadline(key string) (d Deadline, err error) {
	parts := strings.Split(strings.TrimPrefix(key, dirDeadlines), "/")
	if len(parts) != 4 {
		return d, meta.Invalidf("want TIME/NAMESPACE/NAME/INCARNATION")
	}
	at, err := meta.ParseHex[uint64](parts[0])
	if err != nil {
		return d, err
	}
	if d.At = meta.Micros(at); d.At < 0 {
		return d, meta.Invalidf("time %s is out of range", parts[0])
	}
	if d.Name, err = meta.UnescapeStreamName(parts[1] + "/" + parts[2]); err != nil {
		return d, err
	}
	d.Incarnation, err = meta.ParseHex[meta.Incarnation](parts[3])
	return d, err
}

// read returns a stream's deadline and the comparisons that hold while it is unchanged.
func (x Deadlines) read(ctx context.Context, row StreamRow) (Deadline, []kvstore.Compare, error) {
	d := Deadline{Name: row.Name, Incarnation: row.Incarnation}
	kv, found, _, err := x.c.kv.Get(ctx, d.lifetimeKey())
	if err != nil {
		return d, nil, err
	}
	if !found {
		return d, nil, errIncarnationGone(row.Name, row.Incarnation)
	}
	at, err := decodeNumber(kv)
	d.At = meta.Micros(at)
	return d, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value), err
}

// Get returns the deadline of a stream that expires. Errors: meta.ErrDeleted.
func (x Deadlines) Get(ctx context.Context, row StreamRow) (meta.Micros, error) {
	d, _, err := x.read(ctx, row)
	return d.At, err
}

// Postpone moves the deadline of a stream with a TTL to a later time, and returns the deadline. It
// never moves one back. Errors: meta.ErrDeleted.
func (x Deadlines) Postpone(ctx context.Context, row StreamRow, to meta.Micros) (meta.Micros, error) {
	return change(ctx, x.c, "renew stream "+row.Name.String(), func() (meta.Micros, error) {
		old, guards, err := x.read(ctx, row)
		if err != nil || old.At >= to {
			return old.At, err
		}
		ops := append(Deadline{to, row.Name, row.Incarnation}.put(), kvstore.Op{Key: old.indexKey(), Delete: true})
		r, err := x.c.commit(ctx, kvstore.Transaction{If: guards, Then: ops})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return to, err
	})
}

// List returns up to limit deadlines in the order of time, and the revision at which it read
// them. It starts after the given one, or at the earliest if that is the zero value.
func (x Deadlines) List(ctx context.Context, after Deadline, limit int) ([]Deadline, meta.Revision, error) {
	r := kvstore.RangeRequest{Prefix: dirDeadlines, Limit: limit}
	if after != (Deadline{}) {
		r.After = after.indexKey()
	}
	page, err := x.c.kv.Range(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	out := make([]Deadline, len(page.Items))
	for i, kv := range page.Items {
		if out[i], err = parseDeadline(kv.Key); err != nil {
			return nil, 0, corrupt(kv, err)
		}
	}
	return out, page.Revision, nil
}

// Await is [Catalog.Changed] for the result of [Deadlines.List].
func (x Deadlines) Await(ctx context.Context, after meta.Revision) error {
	_, err := x.c.Changed(ctx, areaDeadlines, after)
	return err
}

// Expire is [Streams.Delete] for a stream whose deadline is not after now. The error is a
// meta.ErrConflict if the deadline has been postponed, or if an undelete is filling a stream with a TTL.
func (x Deadlines) Expire(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation, now meta.Micros) (Deleted, error) {
	return x.c.Streams().delete(ctx, n, incarnation, func(d *Deleted, deadline meta.Micros) error {
		filling := slices.ContainsFunc(d.Shards, func(s ShardRow) bool { return s.State == ShardFilling })
		if deadline == 0 || deadline > now || filling && d.Stream.Config.TTL != 0 {
			return meta.Errorf(meta.ErrConflict, "stream %s has not expired", n)
		}
		return nil
	})
}
