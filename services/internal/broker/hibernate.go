package broker

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

// A shard that nobody used for a while is put to sleep: then it is a row in the catalog
// and objects in the bucket, and nothing anywhere else.
//
//	idle -> all of it in the bucket -> close: the epoch takes no more appends
//	     -> the mark that covers it, its manifest, confirmed -> row: hibernating
//	     -> every broker forgets its copy
//
// Who asks for it after the close is told to try again, and wakes it: the next epoch goes
// on from that manifest, above the last entry of the one before, so that a copy that slept
// through all this can't be taken for the newest. A stop anywhere leaves a shard that is
// served as before, in a new epoch.

// watched is a shard that is held, and when it was looked at.
type watched struct {
	s  *shard
	at moment
}

// watch has a shard looked at after a while.
func (l *busy) watch(s *shard, now moment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched = append(l.watched, watched{s, now})
}

// retire looks at the shards that were not looked at for as long as an unused one stays
// awake, and has the archivers put those to sleep that no client used since.
func (b *Broker) retire() {
	if b.opts.Hibernate <= 0 {
		return
	}
	l, now := &b.busy, b.moment()
	l.mu.Lock()
	n := 0
	for n < len(l.watched) && l.watched[n].at.age(now) >= b.opts.Hibernate {
		n++
	}
	due := slices.Clone(l.watched[:n])
	clear(l.watched[:n])
	l.watched = l.watched[n:]
	l.mu.Unlock()
	for _, w := range due {
		s := w.s
		s.mu.Lock()
		if s.gone == nil {
			l.watch(s, now)
			// A merge that is under way needs a mark, which a hibernating shard cannot append.
			merging := s.tier.merging != nil && s.serving.Load()
			if !s.asked && s.readers == 0 && !s.followed() && !merging {
				s.tier.retire = true
				s.attend()
			}
			s.asked = false
		}
		s.mu.Unlock()
	}
	if len(due) > 0 {
		poke(b.sealUp)
	}
}

var errAsleep = meta.Errorf(meta.ErrUnavailable, "the shard was put to sleep just now: try again, it wakes up")

// hibernate puts the shard to sleep if it is due, and still unused.
func (s *shard) hibernate(ctx context.Context) error {
	s.mu.Lock()
	due, tail := s.tier.retire && s.tier.merging == nil, s.durable.View().Next
	s.mu.Unlock()
	if !due {
		return nil // or in a later round, when what is being merged is in its place
	}
	defer func() { // until then no merge begins, whose object nobody would remove
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tier.retire = false
	}()
	for left := s.unarchived(); left > 0; {
		if err := s.archiveOnce(ctx); err != nil {
			return err
		}
		before := left
		if left = s.unarchived(); left == before {
			return nil // it is in use
		}
	}
	if s.wanted(tail) {
		return nil
	}
	if _, _, err := s.command(ctx, &replica.Propose{Kind: replica.ProposeClose}, 0); err != nil {
		return err
	}
	row, err := s.fall(ctx)
	if err != nil {
		// Another epoch takes appends again.
		s.mu.Lock()
		if s.gone == nil {
			s.step(replica.Resign{Reason: errAsleep})
		}
		s.mu.Unlock()
		return err
	}
	s.b.opts.Logger.Debug("a shard was put to sleep", "shard", s.id.String())
	s.b.part(ctx, s, row)
	return nil
}

// unarchived is how much the bucket lacks: records, and manifests of marks.
func (s *shard) unarchived() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.durable.View()
	return int64(v.Next-min(v.Next, v.Archived)) + int64(v.Marks)
}

// wanted reports whether somebody uses the shard after all.
func (s *shard) wanted(tail meta.Offset) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone != nil || s.readers > 0 || s.durable.View().Next != tail
}

// fall archives what the closed epoch ends with, and takes the members off the row.
func (s *shard) fall(ctx context.Context) (catalog.ShardRow, error) {
	if err := s.archiveOnce(ctx); err != nil {
		return catalog.ShardRow{}, err
	}
	cat := s.b.opts.Catalog
	row, err := cat.Shard(ctx, s.id)
	if err != nil {
		return row, err
	}
	s.mu.Lock()
	st, m := s.core().Status(), s.tier.manifest
	s.mu.Unlock()
	if m == nil || st.Marks > 0 || !st.Serving || st.Epoch != row.Epoch || st.Commit != st.Last {
		return row, meta.Errorf(meta.ErrConflict, "shard %s changed while it was put to sleep", s.id)
	}
	base := catalog.Base{Through: st.Last, Lineage: m.Lineage, Mark: m.Mark, Next: st.Next}
	expiry, err := s.nextExpiry(ctx, m, st.StartOffset)
	if err != nil {
		return row, err
	}
	if err := s.b.gc.Hibernating(ctx, s.id); err != nil {
		return row, err
	}
	next, err := cat.Hibernate(ctx, row, s.b.self, s.b.boot, base, st.Last, expiry)
	if errors.Is(err, meta.ErrUnknown) {
		var outcome catalog.Outcome
		if outcome, next, err = cat.Settle(ctx, row, next); err == nil && outcome != catalog.Landed {
			err = meta.Errorf(meta.ErrConflict, "shard %s: its row is another by now", s.id)
		}
	}
	return next, err
}
