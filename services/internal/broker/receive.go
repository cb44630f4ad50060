package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

// inbox implements [peer.Handler]. It passes messages from other brokers to the replicas here,
// and creates a replica when a leader's message shows that this broker should have one.
type inbox struct {
	b       *Broker
	entered chan struct{} // closed once the broker's network is set

	mu       sync.Mutex
	learning map[meta.ShardID]*replica.Message // the newest message of each shard whose row is being read
}

// Receive is peer.Handler's. A message for a shard that is not held here, or of an epoch
// that this broker has not heard of, has the shard's row read.
func (in *inbox) Receive(from peer.Identity, msg peer.Message) {
	b := in.b
	<-in.entered
	m, reason, err := decodePeerMessage(from, msg)
	if err != nil {
		b.events.peerDrops.add(from.Member.Broker, reason, err)
		return
	}
	if msg.Kind == peer.KindNotice {
		sent, changed := b.credit.Receive(from.Member.Broker, msg.Body)
		b.wallClock.Observe(from.Member.Broker, sent)
		if changed {
			b.outbox.hurry.Store(true) // The sender may have been skipped while it was full.
			b.upkeep.Kick()
		}
		return
	}
	switch m.Kind {
	case replica.MsgLeft:
		b.opts.Group.Go("members", func(ctx context.Context) error {
			if s := b.shards.find(m.Shard); s != nil {
				s.dismiss(ctx, m)
			}
			return nil
		})
		return
	case replica.MsgDismissed:
		in.dismissed(m)
		return
	case replica.MsgCommitQuery:
		in.answerCommitQuery(m)
		return
	case replica.MsgCommitAnswer:
		in.takeCommitAnswer(m)
		return
	}
	m.Entries = msg.Entries
	s, known := in.holder(m)
	if s != nil {
		s.receive(m, reusable(m, msg.Memory))
	}
	if !known && (m.Kind == replica.MsgFence || m.Kind == replica.MsgStaleRoute) {
		in.learn(m)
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
func (in *inbox) holder(m *replica.Message) (s *shard, known bool) {
	s, exact, obsolete := in.b.shards.route(m.Shard)
	if !exact {
		return s, obsolete
	}
	return s, s.knowsEpoch(m)
}

// roomTimeout is how long a message waits for room in the log.
const roomTimeout = 5 * time.Second

// A message and each of its entries take at most this much of the log, beyond the entries themselves.
const messageSpace, entrySpace = 2048, 64

// receive gives the core a message, if the log has room for what may come of it. A log
// of small files takes only the first entries of a long one: the rest is sent again.
func (s *shard) receive(m *replica.Message, memory *batch.Shared) {
	need, most := int64(messageSpace), s.b.log.MaxReserve()/4
	received, sent := 0, m.Entries
	for i := range m.Entries {
		size := m.Entries[i].Size()
		if i > 0 && need+int64(size) > most {
			m.Entries = m.Entries[:i]
			break
		}
		s.b.events.copied.Add(float64(size))
		need += int64(size) + entrySpace
		received += size
	}
	s.b.countReplicated(m.From.Broker, received)
	if len(m.Entries) == 1 && need > most {
		// No more than the leader asked of its log, or ours might never grant it. What little
		// is written beside the entry fits what the log adds to each reservation.
		need = int64(m.Entries[0].Size())
	}
	release := s.b.log.TryReserve(need)
	if release == nil {
		reserve := s.b.log.Reserve
		if !slices.ContainsFunc(m.Entries, func(e entry.Entry) bool { return !freesLog(e) }) {
			reserve = s.b.log.ReserveCommand
		}
		s.b.opts.Group.Go("message", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, roomTimeout)
			defer cancel()
			if release, err := reserve(ctx, need); err == nil {
				defer release()
				s.b.credit.Announce(false) // As below.
				s.take(m, memory)
			} else if errors.Is(err, meta.ErrInvalid) {
				s.b.events.peerDrops.add(m.From.Broker, dropTooLarge, fmt.Errorf("shard %s: raise --wal-budget and --wal-file-size: %w", s.id, err))
			} else if m.Kind == replica.MsgAppend && len(m.Entries) > 0 {
				<-ctx.Done() // A full disk fails at once, and the leader sends again after each answer.
				if errors.Is(ctx.Err(), context.DeadlineExceeded) && !s.takeOnBorrowedSpace(*m, sent) {
					s.receive(beforeBatches(m), nil)
				}
			}
			return nil // else it comes again; until there is room, this copy is behind
		})
		return
	}
	if len(m.Entries) > 0 {
		s.b.credit.Announce(false) // before the answer, on which the leader takes more
	}
	s.take(m, memory)
	release()
}

// freesLog reports whether a follower needs an entry before it can drop archived records.
func freesLog(e entry.Entry) bool { return e.Kind == entry.Mark || e.Kind == entry.Confirm }

// takeOnBorrowedSpace stores an append up to the first of the sent entries that frees the log. A batch
// that does not fit would otherwise keep that entry out for ever.
func (s *shard) takeOnBorrowedSpace(m replica.Message, sent []entry.Entry) (taken bool) {
	m.Entries = m.Entries[:min(slices.IndexFunc(sent, freesLog)+1, len(m.Entries))]
	if len(m.Entries) == 0 {
		return false
	}
	need := int64(messageSpace)
	for i := range m.Entries {
		need += int64(m.Entries[i].Size()) + entrySpace
	}
	release := s.b.log.TryBorrow(need)
	if release == nil {
		return false
	}
	defer release()
	s.b.credit.Announce(false)
	s.take(&m, nil)
	return true
}

// beforeBatches shortens an append that does not fit into the log: to the commands before its first batch, or
// to no entries if it has no batch. Those commands and the commit mark may be what lets the log drop entries.
func beforeBatches(m *replica.Message) *replica.Message {
	short := *m
	short.Entries = m.Entries[:max(0, slices.IndexFunc(m.Entries, func(e entry.Entry) bool { return e.Kind == entry.Batch }))]
	return &short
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
func (in *inbox) learn(m *replica.Message) {
	b := in.b
	in.mu.Lock()
	defer in.mu.Unlock()
	if _, under := in.learning[m.Shard]; under {
		in.learning[m.Shard] = m // the newest one counts
		return
	}
	in.learning[m.Shard] = m
	b.opts.Group.Go("assignment", func(ctx context.Context) error {
		b.shards.pin(m.Shard.Stream)
		row, err := b.opts.Catalog.Shards().Recent(ctx, m.Shard, func(row catalog.ShardRow) bool { // The watch would deliver the same.
			return m.Kind == replica.MsgFence && row.Lineage == m.Lineage && row.Epoch == m.Epoch && slices.Contains(row.Members, b.self)
		})
		var s *shard
		if err == nil {
			b.watch.outlive(ctx, m.Shard)
			s, err = in.follow(ctx, row, m)
		}
		b.shards.unpin(m.Shard.Stream)
		in.mu.Lock()
		newest := in.learning[m.Shard]
		delete(in.learning, m.Shard)
		in.mu.Unlock()
		if err != nil {
			if !errors.Is(err, meta.ErrNotFound) && ctx.Err() == nil {
				b.opts.Logger.Warn("starting a follower replica failed; the leader will try again", "shard", m.Shard.String(), "error", err)
			}
			return nil // it will ask again
		}
		if s != nil {
			s.receive(newest, nil)
		}
		return nil
	})
}

// follow holds a copy of a shard whose row names this broker, or whose leader wants it to
// learn: by is that one's message, or nil. It returns nil for any other.
func (in *inbox) follow(ctx context.Context, row catalog.ShardRow, by *replica.Message) (*shard, error) {
	b := in.b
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
		s.joinAsLearner()
	}
	return s, s.tellRow(ctx, row)
}

// tellRow gives the shard's copy its row.
func (s *shard) tellRow(ctx context.Context, row catalog.ShardRow) error {
	a, err := s.assignment(ctx, row)
	if err != nil {
		return err
	}
	release, err := s.reserveOpening(ctx, a)
	if err != nil {
		return err
	}
	defer release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return s.gone
	}
	if s.row.Lineage <= row.Lineage && s.row.Epoch <= row.Epoch && !s.core().Outdated(a) {
		s.row = placed(row)
	}
	s.company()
	s.step(a)
	return nil
}

// knowsEpoch reports whether the replica has been given the row of a message's epoch.
func (s *shard) knowsEpoch(m *replica.Message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.Kind == replica.MsgFence && s.core().Status().Epoch < m.Epoch {
		return false // A client's request may have set s.row without the replica being given the row.
	}
	return s.row.Lineage == m.Lineage && s.row.Epoch >= m.Epoch
}

// joinAsLearner schedules a check of the row, since the leader's message may have been a late one.
func (s *shard) joinAsLearner() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lookLater()
}

// dismissed takes the leader's word that it does not count on this copy.
func (in *inbox) dismissed(m *replica.Message) {
	s := in.b.shards.find(m.Shard)
	if s == nil {
		return
	}
	s.noteDismissed(m.Epoch)
	in.b.opts.Group.Go("members", func(ctx context.Context) error {
		s.look(ctx)
		return nil
	})
}
