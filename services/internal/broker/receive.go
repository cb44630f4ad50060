package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

// Connected is peer.Handler's: what is believed of that broker's copies under another
// storage id or boot is dropped, in idle shards too.
func (b *Broker) Connected(from peer.Identity) {
	<-b.entered
	b.credit.set(from.Member.Broker, false) // it will say if not
	full, limit := b.full()
	b.tell(from.Member.Broker, full, limit)
	for _, s := range b.shards.all() {
		s.mu.Lock()
		if s.gone == nil && s.awake != nil && s.others != nil {
			s.step(replica.Connected{Peer: from.Member, Boot: from.Boot})
		}
		s.mu.Unlock()
	}
}

// Receive is peer.Handler's. A message for a shard that is not held here, or of an epoch
// that this broker has not heard of, has the shard's row read.
func (b *Broker) Receive(from peer.Identity, in peer.Message) {
	<-b.entered
	m, reason, err := decodePeerMessage(from, in)
	if err != nil {
		b.events.peerDrops.add(from.Member.Broker, reason, err)
		return
	}
	if in.Kind == peer.KindNotice {
		b.heed(from.Member.Broker, in.Body)
		return
	}
	switch m.Kind {
	case replica.MsgLeft:
		b.opts.Group.Go("members", func(ctx context.Context) error {
			b.dismiss(ctx, m)
			return nil
		})
		return
	case replica.MsgDismissed:
		b.dismissed(m)
		return
	}
	m.Entries = in.Entries
	s, known := b.holder(m)
	if s != nil {
		s.receive(m, reusable(m, in.Memory))
	}
	if !known && (m.Kind == replica.MsgFence || m.Kind == replica.MsgStaleRoute) {
		b.learn(m)
	}
}

// reusable is the buffer of a message of which the core keeps no byte, else nil.
func reusable(m *replica.Message, memory []*batch.Shared) *batch.Shared {
	if m.Kind != replica.MsgAppend || len(memory) != 1 || slices.ContainsFunc(m.Entries, func(e entry.Entry) bool { return e.Kind != entry.Batch }) {
		return nil
	}
	return memory[0]
}

// holder finds whose message it is: the shard's, or, so that the sender hears what is held
// instead, another incarnation's. known says that nothing about its row need be read.
func (b *Broker) holder(m *replica.Message) (s *shard, known bool) {
	s, exact, obsolete := b.shards.route(m.Shard)
	if !exact {
		return s, obsolete
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.Kind == replica.MsgFence && s.core().Status().Epoch < m.Epoch {
		return s, false // A client's request may have set s.row without the replica being given the row.
	}
	return s, s.row.Lineage == m.Lineage && s.row.Epoch >= m.Epoch
}

// roomTimeout is how long a message waits for room in the log.
const roomTimeout = 5 * time.Second

// receive gives the core a message, if the log has room for what may come of it. A log
// of small files takes only the first entries of a long one: the rest is sent again.
func (s *shard) receive(m *replica.Message, memory *batch.Shared) {
	need, most := int64(2048), s.b.log.MaxReserve()/4
	for i := range m.Entries {
		size := m.Entries[i].Size()
		if i > 0 && need+int64(size) > most {
			m.Entries = m.Entries[:i]
			break
		}
		s.b.events.copied.Add(float64(size))
		need += int64(size) + 64
	}
	if len(m.Entries) == 1 && need > most {
		// No more than the leader asked of its log, or ours might never grant it. What little
		// is written beside the entry fits what the log adds to each reservation.
		need = int64(m.Entries[0].Size())
	}
	release := s.b.log.TryReserve(need)
	if release == nil {
		reserve := s.b.log.Reserve
		if len(m.Entries) == 0 {
			reserve = s.b.log.ReserveCommand
		}
		s.b.opts.Group.Go("message", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, roomTimeout)
			defer cancel()
			if release, err := reserve(ctx, need); err == nil {
				defer release()
				s.take(m, memory)
			}
			return nil // else it comes again; until there is room, this copy is behind
		})
		return
	}
	if len(m.Entries) > 0 {
		s.b.tellRoom(false) // before the answer, on which the leader takes more
	}
	s.take(m, memory)
	release()
}

func (s *shard) take(m *replica.Message, memory *batch.Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return
	}
	o := s.company()
	o.gap, o.dismissed = shortGap, false
	s.stepWith(m, memory)
}

// learn reads the row of a shard that a leader names, and then goes on with its message.
func (b *Broker) learn(m *replica.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, under := b.learning[m.Shard]; under {
		b.learning[m.Shard] = m // the newest one counts
		return
	}
	b.learning[m.Shard] = m
	b.opts.Group.Go("assignment", func(ctx context.Context) error {
		b.shards.pin(m.Shard.Stream)
		row, err := b.opts.Catalog.Shard(ctx, m.Shard)
		var s *shard
		if err == nil {
			b.outlive(ctx, m.Shard)
			s, err = b.follow(ctx, row, m)
		}
		b.shards.unpin(m.Shard.Stream)
		b.mu.Lock()
		newest := b.learning[m.Shard]
		delete(b.learning, m.Shard)
		b.mu.Unlock()
		if err != nil {
			if !errors.Is(err, meta.ErrNotFound) && ctx.Err() == nil {
				b.opts.Logger.Warn("a shard's leader is not followed yet", "shard", m.Shard.String(), "error", err)
			}
			return nil // it will ask again
		}
		if s != nil {
			s.receive(newest, nil)
		}
		return nil
	})
}

// outlive drops what is held of earlier incarnations: others knew of this one first.
func (b *Broker) outlive(ctx context.Context, id meta.ShardID) {
	for _, s := range b.shards.matching(id.Stream, func(s *shard) bool { return s.id.Incarnation < id.Incarnation }) {
		b.buryIfDeleted(ctx, s)
	}
}

// follow holds a copy of a shard whose row names this broker, or whose leader wants it to
// learn: by is that one's message, or nil. It returns nil for any other.
func (b *Broker) follow(ctx context.Context, row catalog.ShardRow, by *replica.Message) (*shard, error) {
	learns := by != nil && by.From == row.Leader && by.Epoch == row.Epoch && by.Lineage == row.Lineage
	_, member := row.Member(b.self.Broker)
	if !member && !learns {
		return b.shards.find(row.ID), nil
	}
	s, _, err := b.shards.hold(b, row.ID)
	if err != nil || s == nil {
		return nil, err
	}
	if !member {
		s.mu.Lock()
		s.lookLater() // a message that comes late may be all that there is to it
		s.mu.Unlock()
	}
	return s, b.tellRow(ctx, s, row)
}

// tellRow gives the shard's copy its row.
func (b *Broker) tellRow(ctx context.Context, s *shard, row catalog.ShardRow) error {
	a, err := s.assignment(ctx, row)
	if err != nil {
		return err
	}
	release, err := b.log.ReserveCommand(ctx, s.openingBytes(a)+entry.HeaderSize)
	if err != nil {
		return err
	}
	defer release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return s.gone
	}
	if s.row.Lineage <= row.Lineage && s.row.Epoch <= row.Epoch {
		s.row = placed(row)
	}
	s.company()
	s.step(a)
	return nil
}
