package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// catalogWatch applies changes of the catalog to the shard table: tombstones, assignments, and
// rows that have disappeared. All of its state is in the table.
type catalogWatch struct {
	b      *Broker
	waking chan struct{} // Holds a token for each follower that reads its base from the bucket.
	folded *foldedReplicas
	wakes  *interruptedWakes
}

const maxWakingFollowers = 64

// applyTombstones reads what concerns this broker, at one revision, and drops the
// local data of every deleted incarnation before any shard opens. A shard that is
// merely not in the catalog is kept.
func (w *catalogWatch) applyTombstones(ctx context.Context, found *replay) (view *catalog.View, assigned []catalog.ShardRow, err error) {
	b := w.b
	for _, r := range found.shards {
		b.shards.addName(r.id.Stream)
	}
	view = b.opts.Catalog.View(b.self.Broker, catalog.ViewOptions{Holds: b.shards.hasName, Held: b.shards.allNames})
	u, err := view.Next(ctx)
	if err != nil {
		view.Close()
		return nil, nil, fmt.Errorf("reading tombstones: %w", err)
	}
	for _, t := range u.Deleted {
		b.shards.markDeleted(t)
	}
	for n, r := range found.shards {
		if !b.shards.isDeleted(r.id) {
			continue
		}
		if err := b.log.Append(&wal.Write{Shard: n, Records: []wal.Record{{Kind: wal.Forget}}}); err != nil {
			view.Close()
			return nil, nil, err
		}
		delete(found.shards, n)
		b.opts.Logger.Info("removed local data of a stream that was deleted while this broker was stopped", "shard", r.id.String())
	}
	return view, u.Assigned, nil
}

// reportUnknown tells of every shard held here that the catalog does not know and
// no tombstone covers. Its data stays.
func (w *catalogWatch) reportUnknown(ctx context.Context, u catalog.Update) {
	known := make(map[meta.ShardID]bool, len(u.Assigned))
	for _, row := range u.Assigned {
		known[row.ID] = true
	}
	for _, s := range w.b.shards.unsorted() {
		if !known[s.id] {
			w.reportUnexplained(ctx, s.id, u)
		}
	}
}

// run applies what the catalog tells: tombstones, and assignments to others.
func (w *catalogWatch) run(ctx context.Context, view *catalog.View) error {
	b := w.b
	defer view.Close()
	rewinds := rewindCheck{b: b}
	progress := job.Track(ctx, job.CatalogWatch, job.DefaultPatience, nil)
	defer progress.Close()
	for {
		u, err := view.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		progress.Note(ctx, err)
		if err != nil {
			b.opts.Logger.Warn("watching the catalog failed; trying again", "error", err)
			job.Sleep(ctx, time.Second)
			continue
		}
		if u.Full {
			if err := rewinds.afterFullRead(ctx, u.Rewound); err != nil && ctx.Err() == nil {
				return err
			}
		}
		for _, t := range u.Deleted {
			w.bury(t)
		}
		for _, id := range u.Removed {
			b.streams.Forget(id.Stream)
			if !u.Full {
				w.reportUnexplained(ctx, id, u)
			}
		}
		w.wakes.note(u)
		if b.network != nil {
			for _, row := range u.Assigned {
				w.assigned(ctx, row)
			}
		}
		if u.Full { // a row may also have come and gone between two looks
			w.reportUnknown(ctx, u)
		}
	}
}

// assigned takes a row that names this broker: it leads what was granted to it, and holds
// what it is to follow. A shard without other members asks for an epoch when somebody uses
// it, so its row matters only if it is led already.
func (w *catalogWatch) assigned(ctx context.Context, row catalog.ShardRow) {
	b := w.b
	if len(row.Members) < 2 {
		if s := b.shards.find(row.ID); s != nil {
			s.renewEpoch(row)
		}
		return
	}
	if s := b.shards.find(row.ID); s != nil && s.actsOn(row) {
		return // A full listing repeats every row.
	}
	if row.Leader == b.self && row.Boot == b.boot {
		if s, _, err := b.shards.hold(b, row.ID); err == nil && s != nil {
			s.takeGrant()
		}
		return
	}
	w.follow(ctx, row)
}

// follow starts a follower. An empty one reads its base from the bucket in the background, so that
// waking many shards does not wait once for each. It is in the table before the watch continues, so
// later tombstones and removals find it, and a replica ignores a row that a newer one has overtaken.
func (w *catalogWatch) follow(ctx context.Context, row catalog.ShardRow) {
	b := w.b
	if _, member := row.Member(b.self.Broker); !member {
		return
	}
	report := func(err error) {
		if err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("starting a follower replica failed", "shard", row.ID.String(), "error", err)
		}
	}
	switch s, _, err := b.shards.hold(b, row.ID); {
	case s == nil:
		report(err)
	case row.Base.IsZero() || !s.isEmpty():
		report(s.tellRow(ctx, row))
	default:
		select {
		case w.waking <- struct{}{}:
			b.opts.Group.Go("assignment", func(context.Context) error {
				defer func() { <-w.waking }()
				report(s.tellRow(ctx, row))
				return nil
			})
		case <-ctx.Done():
		}
	}
}

// isEmpty reports whether the replica has not joined a lineage yet.
func (s *shard) isEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.Lineage() == 0
}

// reportUnexplained looks at a shard that left the catalog with no tombstone that
// covers it: an older catalog was put in place, or rows were lost. Data stays.
func (w *catalogWatch) reportUnexplained(ctx context.Context, id meta.ShardID, u catalog.Update) {
	b := w.b
	s := b.shards.find(id)
	if s == nil {
		return
	}
	row, err := b.opts.Catalog.Shards().Recent(ctx, id, func(row catalog.ShardRow) bool {
		// The watch brings a row that is newer than the update, and also its end.
		_, member := row.Member(b.self.Broker)
		return row.State == catalog.ShardHibernating || member && u.Revision != 0 && row.Revision > u.Revision
	})
	if _, member := row.Member(b.self.Broker); err == nil && !member {
		s.leave(ctx, row)
		return
	}
	if errors.Is(err, meta.ErrDeleted) {
		w.endDeleted(ctx, s, err)
	} else if errors.Is(err, meta.ErrNotFound) {
		why := meta.Errorf(meta.ErrNotFound, "the catalog does not know this shard, and no tombstone covers it (an older catalog: %t); its data is kept", u.Rewound)
		s.raiseAlarm(why)
	}
}

// bury removes every incarnation that a tombstone covers: it answers what waits,
// drops the local data through the log, and never touches a later incarnation.
func (w *catalogWatch) bury(t meta.Tombstone) {
	b := w.b
	b.streams.Forget(t.Stream)
	b.shards.markDeleted(t)
	b.cursors.Deleted(t.Stream)
	dead := b.shards.matching(t.Stream, func(s *shard) bool { return t.Covers(s.id.Incarnation) })
	for _, s := range dead {
		s.bury(meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", s.id.Stream, s.id.Incarnation))
	}
	// Off the list last: a checkpoint meets a shard that it can capture, or one
	// whose end is in the log's queue already.
	b.shards.remove(t.Stream, dead...)
}

// bury ends the shard and drops its local data, in one step.
func (s *shard) bury(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuseDuplicates(why)
	s.finish(why)
	s.keepData = false
	if !s.forget() {
		s.b.busy.add(&s.b.busy.buried, s)
	}
}

// refuseDuplicates answers the waiting duplicates as not applied, so that a request by name goes on to the
// stream that has the name now. s.mu is held.
func (s *shard) refuseDuplicates(why error) {
	if s.awake == nil {
		return
	}
	for _, id := range s.awake.WaitingDuplicates() {
		if done := s.wait.take(id); done != nil {
			done(replica.Answer{ID: id, Err: why, Applied: replica.AppliedNo})
		}
	}
}

// forget drops the local data of a shard that has ended. It is false when there is
// no room in the log just now. Any other failure means that the log failed or is
// closed; the next start applies the tombstone again. s.mu is held.
func (s *shard) forget() bool {
	if s.number == 0 {
		return true
	}
	err := s.b.log.Append(&wal.Write{Shard: s.number, Records: []wal.Record{{Kind: wal.Forget}}})
	if errors.Is(err, meta.ErrExhausted) {
		return false
	}
	s.number = 0
	s.b.upkeep.Dropped()
	s.b.eraser.Request()
	return true
}

// buryIfDeleted takes the catalog's word that a shard's incarnation is deleted,
// for one that the watch can't tell of since it came here after the delete.
func (w *catalogWatch) buryIfDeleted(ctx context.Context, s *shard) {
	if _, err := w.b.opts.Catalog.Shard(ctx, s.id); errors.Is(err, meta.ErrDeleted) {
		w.endDeleted(ctx, s, err)
	}
}

// endDeleted ends a replica that the catalog calls deleted. Only a tombstone drops its data.
func (w *catalogWatch) endDeleted(ctx context.Context, s *shard, why error) {
	if t, err := w.b.opts.Catalog.Tombstones().Get(ctx, s.id.Stream); err == nil && t.Covers(s.id.Incarnation) {
		w.bury(t)
	} else if err == nil {
		w.folded.add(s, why)
	}
}

// actsOn reports whether the replica has been given this very row, and follows or serves as it says.
func (s *shard) actsOn(row catalog.ShardRow) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	granted := row.Leader == s.b.self && row.Boot == s.b.boot
	return s.awake != nil && s.awake.Assigned(uint64(row.Revision), row.Lineage, row.Epoch) && granted == s.serving.Load()
}

// takeGrant starts to lead an epoch that was granted to this broker.
func (s *shard) takeGrant() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.company().led = nil
	s.aspire()
}

// raiseAlarm records and logs a problem that needs an operator.
func (s *shard) raiseAlarm(why error) {
	s.mu.Lock()
	s.alarm = why
	s.mu.Unlock()
	s.b.events.alarm(s.id, why)
}

// retryForget drops the data of an ended shard for which the log had no space earlier.
func (s *shard) retryForget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.forget() {
		s.b.busy.add(&s.b.busy.buried, s)
	}
}

// outlive drops what is held of earlier incarnations: others knew of this one first.
func (w *catalogWatch) outlive(ctx context.Context, id meta.ShardID) {
	for _, s := range w.b.shards.matching(id.Stream, func(s *shard) bool { return s.id.Incarnation < id.Incarnation }) {
		w.buryIfDeleted(ctx, s)
	}
}
