package table

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	// maxGetBytes bounds the values that one batch of gets returns.
	maxGetBytes = 8 << 20
	// readAttempts bounds how often a lookup is repeated because a record was removed under it.
	readAttempts = 4
)

// errRemoved says that compaction or a trim has removed a record since its key was looked up.
var errRemoved = meta.Errorf(meta.ErrUnavailable, "the table was compacted or trimmed while it was read: try again")

// selection is the outcome of a lookup in the index.
type selection struct {
	entries []Entry
	expired []Op
}

// add selects a key, unless it has expired. The caller holds l.mu.
func (s *selection) add(l *leader, key []byte, at location, now instant) bool {
	if at.expired(now) {
		s.expired = append(s.expired, Op{Kind: expire, Key: key})
		return false
	}
	if l.hidden(at.offset) {
		return false
	}
	s.entries = append(s.entries, Entry{Key: key, Version: l.version(at.offset), TTL: at.remaining(now), offset: at.offset, size: at.size})
	return true
}

// read returns the entries that lookup selects under l.mu. The caller has confirmed the term.
func (l *leader) read(ctx context.Context, values bool, lookup func(*selection, instant)) ([]Entry, error) {
	for attempt := 1; ; attempt++ {
		var s selection
		if err := l.inspect(ctx, func() { lookup(&s, l.service.now()) }); err != nil {
			return nil, err
		}
		if err := l.deleteExpired(ctx, s.expired); err != nil {
			return nil, err
		}
		if len(s.expired) > 0 && attempt == 1 {
			continue // A write that was decided before the deadline may have renewed a key.
		}
		if !values {
			return s.entries, keep(ctx, memoryOf(s.entries, false))
		}
		err := l.load(ctx, s.entries)
		if !errors.Is(err, errRemoved) || attempt == readAttempts {
			return s.entries, err
		}
		if attempt == readAttempts-1 {
			if err := l.discard(ctx); err != nil {
				return nil, err
			}
		}
	}
}

// discard empties an index that keeps pointing to a record which is gone. Such an index has missed
// a delete that compaction then removed.
func (l *leader) discard(ctx context.Context) error {
	if err := l.takeTurn(ctx); err != nil {
		return err
	}
	defer l.endTurn()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reset(l.start)
	return nil
}

// deleteExpired makes the expiry of keys durable. A shard that is fenced, closed or full accepts
// no write, and then the keys are only hidden.
func (l *leader) deleteExpired(ctx context.Context, ops []Op) error {
	if len(ops) == 0 {
		return nil
	}
	err := l.write(ctx, ops, make([]Result, len(ops)))
	if _, throttled := errors.AsType[*meta.Throttled](err); throttled || refusesWrites(err) {
		return nil
	}
	return err
}

// load sets the values of entries, from the cache or else from their records.
func (l *leader) load(ctx context.Context, entries []Entry) error {
	var missing []*Entry
	for i := range entries {
		e := &entries[i]
		var cached bool
		if e.Value, cached = l.service.cache.get(valueID{l.number, e.offset}); !cached {
			missing = append(missing, e)
		}
	}
	bytes := memoryOf(entries, true)
	if len(missing) == 0 {
		return keep(ctx, bytes)
	}
	ctx, cancel := l.bounded(ctx)
	defer cancel()
	cursor, err := l.shard.Open(ctx)
	if err != nil {
		return l.readFailed(err)
	}
	defer cursor.Close()
	slices.SortFunc(missing, func(a, b *Entry) int { return cmp.Compare(a.offset, b.offset) })
	reserved, err := l.reserve(ctx, cursor, missing[0].offset, bytes)
	if err != nil {
		return err
	}
	defer reserved.Keep(bytes)
	if len(missing) == 1 {
		return l.readValues(ctx, missing)
	}
	offsets := make([]meta.Offset, len(missing))
	for i, e := range missing {
		offsets[i] = e.offset
	}
	return cursor.Spread(ctx, offsets, func(ctx context.Context, from, to int) error { return l.readValues(ctx, missing[from:to]) })
}

// readValues sets the values of entries, which are sorted by offset, from their records.
func (l *leader) readValues(ctx context.Context, missing []*Entry) error {
	cursor, err := l.shard.Open(ctx)
	if err != nil {
		return l.readFailed(err)
	}
	defer cursor.Close()
	for len(missing) > 0 {
		page, err := cursor.Read(ctx, missing[0].offset, 1)
		if _, trimmed := errors.AsType[*meta.OffsetOutOfRange](err); trimmed {
			return errRemoved
		}
		before := len(missing)
		for i := 0; i < len(page.Entries) && len(missing) > 0 && err == nil; i++ {
			err = l.service.opts.Views(page.Entries[i].Payload, func(r *batch.View) bool {
				for len(missing) > 0 && missing[0].offset == meta.Offset(r.Offset) {
					missing[0].Value = bytes.Clone(r.Value)
					l.service.cache.put(valueID{l.number, missing[0].offset}, missing[0].Value)
					missing = missing[1:]
				}
				return len(missing) > 0
			})
		}
		cursor.Release()
		if err != nil {
			return l.readFailed(err)
		}
		if len(missing) == before {
			return errRemoved
		}
	}
	if l.shard.Context().Err() != nil { // The offsets may have been those of another lineage.
		return l.errEnded()
	}
	return nil
}

// get answers the gets that have no result yet.
func (l *leader) get(ctx context.Context, ops []Op, results []Result) error {
	if err := l.confirm(ctx); err != nil {
		return err
	}
	var found, deferred []int
	entries, err := l.read(ctx, true, func(s *selection, now instant) {
		s.entries, found, deferred = make([]Entry, 0, len(ops)), make([]int, 0, len(ops)), nil
		budget := maxGetBytes
		for i := range ops {
			switch at, ok := l.index.get(ops[i].Key); {
			case !ok || results[i].Err != nil:
			case at.size > budget:
				deferred = append(deferred, i)
			case s.add(l, ops[i].Key, at, now):
				found, budget = append(found, i), budget-at.size
			}
		}
	})
	if err != nil {
		return err
	}
	for n, i := range found {
		results[i] = Result{Value: entries[n].Value, Version: entries[n].Version, TTL: entries[n].TTL}
	}
	for _, i := range deferred {
		results[i].Err = &meta.Throttled{Why: "the response has no space for this value"}
	}
	for i := range results {
		if r := &results[i]; r.Err == nil && r.Version == "" {
			r.Err = meta.Errorf(ErrKeyNotFound, "key %s not found", quote(ops[i].Key))
		}
	}
	return nil
}

// Range selects keys in byte order.
type Range struct {
	Prefix   []byte
	After    []byte // Only keys above this one.
	Limit    int
	MaxBytes int // A page ends when its keys and values reach this size.
	KeysOnly bool
}

// List returns the first keys of a range in one shard, and reports whether more follow.
func (s *Service) List(ctx context.Context, c *Config, r Range) (_ []Entry, more bool, err error) {
	l, err := s.lead(ctx, c)
	if err == nil {
		err = l.confirm(ctx)
	}
	if err != nil {
		return nil, false, err
	}
	return l.list(ctx, r, meta.MaxOffset)
}

// list is [Service.List] for the keys whose records lie below an offset.
func (l *leader) list(ctx context.Context, r Range, below meta.Offset) (entries []Entry, more bool, err error) {
	from := r.Prefix
	if len(r.After) > 0 && bytes.Compare(r.After, from) >= 0 {
		from = append(slices.Clip(r.After), 0)
	}
	entries, err = l.read(ctx, !r.KeysOnly, func(s *selection, now instant) {
		more = false
		size := 0
		for key, at := range l.index.ascend(from) {
			if !bytes.HasPrefix(key, r.Prefix) {
				return
			}
			if more = len(s.entries) >= r.Limit || size >= r.MaxBytes; more {
				return
			}
			if at.offset < below && s.add(l, key, at, now) {
				if size += len(key) + recordOverhead; !r.KeysOnly {
					size += at.size
				}
			}
		}
	})
	return entries, more, err
}
