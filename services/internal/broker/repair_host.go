package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/wal"
)

// repairHost implements [repair.Host].
type repairHost struct{ b *Broker }

func (h repairHost) Self() meta.Member { return h.b.self }
func (h repairHost) Stopping() bool    { return h.b.closing.Load() }

func (h repairHost) Shard(n wal.ShardNumber) repair.Shard {
	if s := h.b.shards.find(h.b.log.Tail(n).ID); s != nil {
		return repairShard{s}
	}
	return nil
}

func (h repairHost) Reachable() []catalog.BrokerRow {
	b := h.b
	return slices.DeleteFunc(slices.Clone(b.registry.All()), func(r catalog.BrokerRow) bool { return r.ID == b.self.Broker || !b.network.Reaches(r.ID) })
}

func (h repairHost) Survey(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*repair.Copy, error) {
	return h.b.opts.Cluster.Survey(ctx, of, id)
}

func (h repairHost) Successor(row catalog.ShardRow, among []catalog.BrokerRow) (catalog.BrokerRow, bool) {
	return h.b.opts.Cluster.Successor(row, among, h.b.self.Broker)
}

func (h repairHost) Elect(ctx context.Context, row catalog.ShardRow) error {
	if len(row.Members) < 2 || row.Leader != h.b.self && h.b.registry.Runs(row.Leader, row.Boot) {
		return nil
	}
	// The election goes on without its caller, who must not hold a repair worker while a quorum is missing.
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if _, err := h.b.Lead(ctx, row.ID); ctx.Err() == nil && !elsewhere(err) {
		return err
	}
	return nil
}

func (h repairHost) Flush(ctx context.Context, leader meta.BrokerID, id meta.ShardID) error {
	row, runs := h.b.registry.Find(leader)
	if !runs {
		return meta.Errorf(meta.ErrUnavailable, "its leader, %s, is not running", leader)
	}
	done, err := h.b.opts.Cluster.Capture(ctx, row, []meta.ShardID{id})
	for _, c := range done {
		err = errors.Join(err, c.Err)
	}
	return err
}

// repairShard implements [repair.Shard].
type repairShard struct{ *shard }

func (s repairShard) ID() meta.ShardID                         { return s.id }
func (s repairShard) Verify(ctx context.Context) (bool, error) { return s.verifyLog(ctx) }

func (s repairShard) Corruption() (c *corruption, damaged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.corrupt(), s.corruption != nil
}

func (s repairShard) ArchivedEnd() meta.LSN { return s.view().ArchivedEnd }

func (s repairShard) NoteLeading(c *corruption, stuck bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Stuck = stuck; stuck && c.Salvageable {
		s.archive.Request(c.First - 1)
	}
	if s.corruption == c {
		s.alarm = s.corruptionError()
	}
}

func (s repairShard) NoteFollowing(c *corruption, discard bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Stuck = false
	if s.corruption != c || !discard {
		return false
	}
	s.discard()
	return true
}

// resumeRepair starts the repair of corruption that was found while the broker started.
func (s repairShard) resumeRepair() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.corruption != nil {
		s.b.repairs.Request(s.number)
	}
}
