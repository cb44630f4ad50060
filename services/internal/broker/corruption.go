package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/wal"
)

// corruption describes unreadable entries in a shard's log. Package repair removes them.
type corruption = repair.Corruption

// corrupt returns the shard's corruption if it lies in the log that the replica's state
// describes. Entries beyond that are already given up, and the replica is untrusted.
// s.mu is held.
func (s *shard) corrupt() *corruption {
	if c := s.corruption; c != nil && c.First <= s.durable.Last() {
		return c
	}
	return nil
}

// verifyLog reads the shard's log and records what it finds. It reports whether entries are
// unreadable.
func (s *shard) verifyLog(ctx context.Context) (bool, error) {
	s.mu.Lock()
	number, before := s.number, s.corruption
	s.mu.Unlock()
	d, err := s.b.log.Verify(ctx, number)
	if err != nil {
		return false, err
	}
	salvageable := d != nil && s.archive.Salvageable(ctx, d.First)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.gone != nil || s.corruption != before || d == nil && before == nil:
		return false, nil
	case d == nil:
		s.healed()
		return false, nil
	}
	s.corruption = &corruption{Damage: d, Salvageable: salvageable, Stuck: before != nil && before.Stuck}
	if before == nil {
		s.alarm = s.corruptionError()
		s.b.events.alarm(s.id, s.alarm)
		s.b.upkeep.Request() // so that a replay does not meet the damage
	}
	return true, nil
}

// corruptionError describes the shard's corruption and what happens next. s.mu is held.
func (s *shard) corruptionError() error {
	c := s.corruption
	return meta.Errorf(meta.ErrCorrupt, "the log of broker %s is corrupt at LSN %d (%w): %s", s.b.self.Broker, c.First, c.Err, s.corruptionAdvice())
}

// corruptionAdvice says how the shard goes on. s.mu is held.
func (s *shard) corruptionAdvice() string {
	abandon := fmt.Sprintf(`"varve shard abandon %s --shard %d --lost %s"`, s.id.Stream, s.id.Shard, s.b.self.Storage)
	if s.repairable() {
		return "the replica is rebuilt from the others; if none of them is healthy, run " + abandon
	}
	return "no healthy replica can replace it; to continue without the records from that point on, run " + abandon
}

// repairable reports whether another replica may make up for corruption here. s.mu is held.
func (s *shard) repairable() bool {
	return s.row.Members > 1 && (s.corruption == nil || !s.corruption.Stuck)
}

// refuseCorrupt returns the error for an append to a replica with a corrupt log, which
// could not archive the batch. s.mu is held.
func (s *shard) refuseCorrupt(kind replica.ProposeKind) error {
	if kind != replica.ProposeBatch || s.corrupt() == nil || !s.serving.Load() {
		return nil
	}
	return &meta.NoQuorum{Shard: s.id, Waiting: []string{s.corruptionError().Error()}}
}

// readFailed turns a reader's error into one that says what to do: try again at another
// replica, or go on after the damage.
func (s *shard) readFailed(number wal.ShardNumber, err error) error {
	var d *wal.Damage
	if !errors.As(err, &d) {
		return err
	}
	s.mu.Lock()
	repairable, advice := s.repairable(), s.corruptionAdvice()
	s.mu.Unlock()
	if repairable {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: the log of broker %s is corrupt (%v) and another replica is taking over: try again", s.id, s.b.self.Broker, d)
	}
	if after, err := s.b.log.Read(number, d.Next, 1); err == nil && len(after) > 0 {
		advice = fmt.Sprintf("records from offset %d on can still be read; %s", after[0].Offset, advice)
	}
	return meta.Errorf(meta.ErrCorrupt, "shard %s: the log of broker %s is corrupt at LSN %d (%w): %s", s.id, s.b.self.Broker, d.First, d, advice)
}

// describeCorruption adds the corruption to the replica's status. Other brokers then do not
// rely on the replica, and an abandon does not go on from it once archiving has saved all
// that it can. s.mu is held.
func (s *shard) describeCorruption(st *replica.Status) {
	if s.corruption == nil {
		return
	}
	st.Stranger, st.Waiting = true, append(st.Waiting, s.corruptionError().Error())
	if c := s.corrupt(); c != nil && !c.Salvageable {
		st.Serving, st.Last, st.LastEpoch = false, 0, 0
	}
}

// discard gives up a corrupt log. Its entries stay in the log files until a base replaces
// them. s.mu is held.
func (s *shard) discard() {
	if s.gone == nil && s.corrupt() != nil {
		s.step(replica.Discard{Instance: uint64(s.b.boot) + s.b.begun.Add(1)})
	}
}

// discardCorrupt is [shard.discard] for a shard that an operator abandons.
func (s *shard) discardCorrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.discard()
}

// beforeRecord is told of each record that the replica writes, and returns the records that
// must precede it. A log may hold more entries than the state: those after a corrupt one that
// the replay met. They are kept until the first new entry, which comes after an election
// without this replica or after an abandon. s.mu is held.
func (s *shard) beforeRecord(r *replica.Record) (first []wal.Record) {
	var kept meta.LSN // the last entry that stays in the log
	switch {
	case r.Kind == replica.KindTruncate:
		kept = r.LSN
	case r.Kind == replica.KindEntry && s.surplus:
		kept = r.Entry.LSN - 1
		first = []wal.Record{{Kind: wal.Truncate, LSN: kept}}
	case r.Kind != replica.KindBase:
		return nil
	}
	if s.surplus = false; s.corruption != nil && s.corruption.First > kept {
		s.healed()
	}
	return first
}

// healed notes that the unreadable entries are gone. s.mu is held.
func (s *shard) healed() {
	s.corruption, s.alarm = nil, nil
	s.archive.RetryNow()
	s.b.opts.Logger.Info("the corrupt entries have left the log", "shard", s.id.String())
	s.b.upkeep.Request()
	s.b.eraser.RequestWhole()
}

// holdsSurplus reports whether going on from the replica's state would destroy entries.
func (s *shard) holdsSurplus() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.surplus
}

// adoptCorruption deals with the corruption that the replay met, before any shard is used.
func (b *Broker) adoptCorruption(ctx context.Context, found *replay, assigned []catalog.ShardRow) error {
	for n, r := range found.shards {
		_, end := b.log.Bounds(n)
		surplus := end > r.state.Last()+1
		if !r.corrupt && !surplus {
			continue
		}
		s := b.shards.find(r.id)
		if s == nil || s.number != n {
			continue
		}
		s.surplus = surplus
		if i := slices.IndexFunc(assigned, func(row catalog.ShardRow) bool { return row.ID == r.id }); i >= 0 {
			s.row.Members = uint8(len(assigned[i].Members))
		}
		if r.cut {
			if err := b.log.Append(&wal.Write{Shard: n, Sync: true, Records: []wal.Record{{Kind: wal.State, Data: r.state.Distrust()}}}); err != nil {
				return fmt.Errorf("shard %s: recording that its log is corrupt: %w", r.id, err)
			}
		}
		if _, err := s.verifyLog(ctx); err != nil {
			return err
		}
		if s.corrupt() != nil && s.row.Members > 1 {
			// It may hold entries that no other replica has. If it counted, a candidate
			// could wait for ever to copy them.
			r.state.Estrange()
		}
	}
	return nil
}
