package broker

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// A copy that its shard goes on without is forgotten on the word of the shard's row: of an
// epoch that is not below the copy's promise, and committed as far as the copy knows. In
// the epoch that the copy promised that is not enough. The row may be about to name it,
// since its leader counts on what it holds; and the leader is the only one who can say
// how far the shard is committed. So it is asked:
//
//	holder   the row names others           -> MsgLeft: "this much I know to be committed"
//	leader   does not count on that copy    -> notes as much in the row -> MsgDismissed
//	holder   no other message came since    -> the row allows it -> forgotten
//
// A holder that gets no answer asks again.

// leave forgets a copy whose shard goes on without this broker, if the row says enough or
// is the very one that took it out of the members. Else the copy is kept, the leader asked,
// and the copy told of the row: that leader may want it back, and counts on it only then.
//
// A sleeping shard that is held since a moment ago may be waking up just now: it is given the
// time to get the row that names it.
func (s *shard) leave(ctx context.Context, row catalog.ShardRow) {
	b := s.b
	s.mu.Lock()
	if s.gone == nil && row.State == catalog.ShardHibernating && s.held.age(b.moment()) < askEvery {
		s.lookLater()
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	s.part(ctx, row)
}

func (s *shard) part(ctx context.Context, row catalog.ShardRow) {
	b := s.b
	s.mu.Lock()
	if s.gone != nil {
		s.mu.Unlock()
		return
	}
	d, core := s.durable, s.core()
	promise := d.Promise()
	if s.others != nil && s.others.dismissed {
		promise-- // its leader's word is as good as the next epoch's row
	}
	if !row.MayForget(d.Lineage(), promise, d.Commit()) && !core.MayLeave(row.Epoch, uint64(row.Revision)) {
		s.askToGo(row)
		tell := row.State == catalog.ShardServed && row.Epoch == d.Promise() && !core.Learner()
		s.mu.Unlock()
		if tell {
			if err := s.tellRow(ctx, row); err != nil && ctx.Err() == nil {
				b.opts.Logger.Warn("telling a replica that it is no longer a member failed", "shard", s.id.String(), "error", err)
			}
		}
		return
	}
	if row.State == catalog.ShardHibernating {
		s.finish(archive.ErrHibernating)
	} else {
		s.finish(&meta.NotLeader{Leader: row.Leader.Broker})
	}
	if !s.forget() {
		b.busy.add(&b.busy.buried, s)
	}
	s.mu.Unlock()
	b.shards.remove(s.id.Stream, s)
}

// lookLater has the shard's row read again soon: it does not name this broker, yet or any
// more. s.mu is held.
func (s *shard) lookLater() {
	if !s.mention.left {
		s.mention.left = true
		s.b.busy.add(&s.b.busy.left, s)
	}
}

// askToGo asks the shard's leader whether the copy may go, now and again. s.mu is held.
func (s *shard) askToGo(row catalog.ShardRow) {
	if s.gone != nil || s.b.network == nil {
		return
	}
	s.lookLater()
	if row.State == catalog.ShardServed {
		s.b.outbox.say(row.Leader, &replica.Message{Kind: replica.MsgLeft, Shard: s.id, Lineage: row.Lineage, Epoch: row.Epoch, Commit: s.durable.Commit()})
	}
}

// Copies that may have to go are looked at every few seconds, so many at once.
const (
	askEvery  = 5 * time.Second
	mostAsked = 100
)

// askAgain looks again at copies that no row named when they were looked at last.
func (p *placer) askAgain(ctx context.Context) {
	b := p.b
	list := b.busy.take(&b.busy.left)
	for i, s := range list {
		if i == mostAsked || ctx.Err() != nil {
			b.busy.add(&b.busy.left, list[i:]...)
			return
		}
		s.lookAgain(ctx)
	}
}

// look reads the row of a shard that may go on without this broker.
func (s *shard) look(ctx context.Context) {
	b := s.b
	row, err := b.opts.Catalog.Shard(ctx, s.id)
	if _, member := row.Member(b.self.Broker); err == nil && !member {
		s.leave(ctx, row)
	} else if err != nil && !errors.Is(err, meta.ErrNotFound) {
		s.mu.Lock()
		s.askToGo(catalog.ShardRow{})
		s.mu.Unlock()
	}
}

// dismiss answers a holder whose copy this leader does not count on.
func (s *shard) dismiss(ctx context.Context, m *replica.Message) {
	b := s.b
	if !s.goesOnWithout(m) {
		return
	}
	row, err := b.opts.Catalog.Shard(ctx, s.id)
	if err != nil || row.Leader != b.self || row.Boot != b.boot {
		return
	}
	noted, err := b.opts.Catalog.Shards().NoteCommitted(ctx, row, m.Commit)
	if err == nil && noted.Revision != row.Revision {
		err = s.tellRow(ctx, noted)
	}
	if err != nil {
		return // it will be asked again
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Under the lock: whatever the core sends that copy later comes after this.
	if s.gone == nil && s.awake != nil && !s.awake.CountsOn(m.From.Broker) {
		b.outbox.say(m.From, &replica.Message{Kind: replica.MsgDismissed, Shard: s.id, Lineage: row.Lineage, Epoch: row.Epoch})
	}
}

func (s *shard) goesOnWithout(m *replica.Message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil || s.awake == nil {
		return false
	}
	st := s.awake.Status()
	return st.Serving && st.Epoch == m.Epoch && st.Commit >= m.Commit && !s.awake.CountsOn(m.From.Broker)
}

// noteDismissed records that the leader of an epoch does not rely on this replica.
func (s *shard) noteDismissed(epoch meta.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.company().dismissed = s.durable.Promise() <= epoch
}

// lookAgain is look for a shard that was taken from the list of lookLater.
func (s *shard) lookAgain(ctx context.Context) {
	s.mu.Lock()
	s.mention.left = false
	s.mu.Unlock()
	s.look(ctx)
}
