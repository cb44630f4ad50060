package table

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

const (
	// maxWatchScan bounds the log that one call reads in search of its keys.
	maxWatchScan = 16 << 20
	// confirmInterval is how often a waiting watch checks that the term has not ended.
	confirmInterval = 5 * time.Second
)

// Phase is the state of a watch in one shard.
//
//	FromNow, FromOffset ---------------------> Following
//	FromCurrent -> Listing -> CatchingUp ----> Following
//	any phase -> Behind
//
// Listing returns the keys whose records lie below the offset at which it began. CatchingUp returns
// the changes from that offset up to where the log ended after the listing. So no write is missed
// or returned twice, and a watcher that has reached Following knows a real state of the shard.
type Phase uint8

// The phases.
const (
	FromNow Phase = iota
	FromOffset
	FromCurrent
	Listing
	CatchingUp
	Following
	Behind // Changes were missed, and the watch must start again with the current values.
)

// Position is how far a watch has come in one shard. The client keeps it, so a watch survives
// the change of a leader.
type Position struct {
	Shard   uint32       `json:"s,omitempty"`
	Phase   Phase        `json:"p,omitempty"`
	Lineage meta.Lineage `json:"l,omitempty"`
	Next    meta.Offset  `json:"n,omitempty"` // The offset of the next change.
	Start   meta.Offset  `json:"f,omitempty"` // The shard's first offset.
	After   []byte       `json:"a,omitempty"` // The last key that was listed.
	Until   meta.Offset  `json:"u,omitempty"` // The end of CatchingUp.
	More    bool         `json:"m,omitempty"` // The last call stopped before the end of the log.
}

// Watch asks for the events of one shard.
type Watch struct {
	Position
	Prefix   []byte
	Exact    bool // Only the key that equals Prefix.
	MaxBytes int
	Wait     time.Duration // How long to wait for the first event.
}

func (w *Watch) matches(key []byte) bool {
	return bytes.HasPrefix(key, w.Prefix) && (!w.Exact || len(key) == len(w.Prefix))
}

// Watch returns the next puts and deletes, and the position after them. A delete has a nil value.
func (s *Service) Watch(ctx context.Context, c *Config, w Watch) ([]Entry, Position, error) {
	l, err := s.lead(ctx, c)
	if err != nil {
		return nil, w.Position, err
	}
	end := time.Now().Add(w.Wait)
	for confirm := true; ; {
		if confirm {
			check := l.shard.Confirm
			if w.Phase == FromCurrent || w.Phase == FromNow {
				check = l.confirm
			}
			if err := check(ctx); err != nil {
				return nil, w.Position, err
			}
		}
		following := w.Phase == Following
		events, err := l.watch(ctx, &w)
		if w.Phase == Behind {
			s.metrics.resets.Inc()
		}
		left := time.Until(end)
		if err != nil || len(events) > 0 || !following || w.Phase != Following || w.More || left <= 0 {
			return events, w.Position, err
		}
		term, cancel := l.bounded(ctx)
		step, stop := context.WithTimeout(term, min(left, confirmInterval))
		err = l.shard.Wait(step, w.Next)
		stop()
		cancel()
		if ctx.Err() != nil {
			return nil, w.Position, context.Cause(ctx)
		}
		confirm = err != nil || l.shard.Ends().Stable() <= w.Next
	}
}

// watch advances a watch by one page.
func (l *leader) watch(ctx context.Context, w *Watch) (events []Entry, err error) {
	var start, lostBelow, tail meta.Offset
	if err := l.inspect(ctx, func() { start, lostBelow, tail = l.start, l.lostBelow, l.next }); err != nil {
		return nil, err
	}
	switch w.Phase {
	case FromNow:
		w.Position = Position{Shard: w.Shard, Phase: Following, Lineage: l.shard.Lineage(), Next: tail, Start: start}
	case FromCurrent:
		w.Position = Position{Shard: w.Shard, Phase: Listing, Lineage: l.shard.Lineage(), Next: tail, Start: start}
	case FromOffset:
		w.Phase, w.Start = Following, start
	}
	if w.Lineage != l.shard.Lineage() || w.Next < start || w.Start < lostBelow {
		w.Phase = Behind
		return nil, nil
	}
	if w.Next > tail {
		return nil, meta.Invalidf("the watch starts at offset %d, but the next offset of shard %d is %d: use a version or a cursor that the table returned", w.Next, w.Shard, tail)
	}
	w.Start, w.More = start, false
	if w.Phase == Listing {
		if events, err = l.currentValues(ctx, w); err != nil || w.More {
			return events, err
		}
		w.Phase, w.After, w.Until = CatchingUp, nil, l.shard.Ends().Stable()
		w.More = w.Next < w.Until
	} else if events, err = l.changes(ctx, w, tail); err != nil {
		return nil, err
	}
	if w.Phase == CatchingUp && w.Next >= w.Until {
		w.Phase, w.Until = Following, 0
	}
	return events, nil
}

// currentValues returns the next page of the keys that have not changed since the watch began.
func (l *leader) currentValues(ctx context.Context, w *Watch) (entries []Entry, err error) {
	if w.Exact {
		return l.read(ctx, true, func(s *selection, now instant) {
			if at, ok := l.index.get(w.Prefix); ok && at.offset < w.Next {
				s.add(l, w.Prefix, at, now)
			}
		})
	}
	entries, w.More, err = l.list(ctx, Range{Prefix: w.Prefix, After: w.After, Limit: w.MaxBytes, MaxBytes: w.MaxBytes}, w.Next)
	if w.More && err == nil {
		w.After = entries[len(entries)-1].Key
	}
	return entries, err
}

// changes reads the log from the watch's position. A gap in the offsets means that compaction has
// removed changes.
func (l *leader) changes(ctx context.Context, w *Watch, tail meta.Offset) (events []Entry, err error) {
	if w.Next >= tail {
		return nil, nil
	}
	cursor, err := l.shard.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer cursor.Close()
	reserved, err := l.reserve(ctx, cursor, w.Next, budget.Copies*int64(w.MaxBytes))
	if err != nil {
		return nil, err
	}
	defer func() { reserved.Keep(memoryOf(events, true)) }()
	c, size := l.config.Load(), 0
	for scanned := 0; w.Next < tail && size < w.MaxBytes && scanned < maxWatchScan && w.Phase != Behind; {
		page, err := cursor.Read(ctx, w.Next, min(w.MaxBytes, scanBytes))
		from := w.Next
		w.Next = page.SkipAborted(from)
		if _, trimmed := errors.AsType[*meta.OffsetOutOfRange](err); trimmed || err == nil && len(page.Entries) == 0 && w.Next == from {
			w.Phase, err = Behind, nil
		}
		for i := 0; i < len(page.Entries) && err == nil; i++ {
			e, now := &page.Entries[i], l.service.now()
			age, _ := l.age(e.Time)
			scanned += len(e.Payload)
			err = l.service.opts.Views(e.Payload, func(r *batch.View) bool {
				switch offset := meta.Offset(r.Offset); {
				case size >= w.MaxBytes:
					return false
				case offset > w.Next:
					w.Phase = Behind
					return false
				case offset == w.Next:
					if w.Next++; w.matches(r.Key) && c.holds(r.Key) {
						ttl := location{deadline: l.deadlineOf(r, now, age)}.remaining(now)
						events = append(events, Entry{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Version: l.version(offset), TTL: ttl})
						size += len(r.Key) + len(r.Value) + recordOverhead
					}
				}
				return true
			})
			w.Next = page.SkipAborted(w.Next)
		}
		cursor.Release()
		if err != nil {
			return nil, l.readFailed(err)
		}
	}
	if l.shard.Context().Err() != nil { // The records may have been those of another lineage.
		return nil, l.errEnded()
	}
	w.More = w.Next < tail
	return events, nil
}
