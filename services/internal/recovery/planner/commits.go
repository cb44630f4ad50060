package planner

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/transaction"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
)

// commits is what the archived log of the coordinator says about the transactions that commit positions in a shard.
type commits struct {
	newest   entry.Stamp // the last decision
	doubtful bool        // One of them may have lost its output.
}

// areWhole reports whether all transactions that have committed in a shard are known to have their output in the bucket.
// To set their positions back would make an exactly-once pipeline write that output twice.
func (c commits) areWhole(t *participant.State) bool {
	return !c.doubtful && c.newest != entry.Stamp{} && t.LastCommit().Compare(c.newest) <= 0
}

// readCommits reads the log of the coordinator, and names the transactional ids whose commits may be torn.
func (p *Plan) readCommits(ctx context.Context, facts []*fact) error {
	if len(facts) == 0 || !p.setsBack() || p.logsAreComplete() {
		return nil
	}
	streams, err := p.decide(facts)
	if err != nil {
		return err
	}
	shards := p.candidates(streams)
	v := salvager(p.source, p.Packs, entriesOf(shards))
	defer v.Close()
	p.commits = map[meta.ShardID]commits{}
	torn := map[string]bool{}
	for _, sh := range shards {
		if sh.Chosen.IsZero() {
			continue
		}
		generation := sh.Chosen.Lineage.Generation()
		horizon := p.horizon(generation)
		err := eachCommit(ctx, v.Store(), sh, func(s *transaction.State) {
			inherited := meta.Lineage(s.Last.Decided.Lineage).Generation() < p.served // An earlier restore has dealt with it.
			doubtful := !s.Last.Archive && s.Used >= horizon && !inherited
			if doubtful && len(s.Last.Participants) > 1 {
				torn[s.String()] = true
			}
			p.addCommit(s, doubtful)
		})
		if err != nil && !unreadable(err) { // The check reports the loss.
			return err
		}
	}
	if ids := slices.Sorted(maps.Keys(torn)); len(ids) > 0 {
		p.note("the latest transactions of these ids were committed while some shards were not archived, so they may be torn: %s",
			strings.Join(ids[:min(len(ids), noticesShown)], ", "))
	}
	return nil
}

func (p *Plan) addCommit(s *transaction.State, doubtful bool) {
	for _, part := range s.Last.Participants {
		if !part.Consumes {
			continue
		}
		id := part.In(s.Namespace)
		c := p.commits[id]
		c.doubtful = c.doubtful || doubtful
		if s.Last.Decided.Compare(c.newest) > 0 {
			c.newest = s.Last.Decided
		}
		p.commits[id] = c
	}
}

// eachCommit passes on the states with a committed transaction in one shard of the coordinator's log, oldest first.
func eachCommit(ctx context.Context, store *tiering.Store, sh *Shard, visit func(*transaction.State)) error {
	m, err := store.LoadManifest(ctx, sh.Of, sh.Chosen)
	if err != nil {
		return err
	}
	var codec batch.Codec
	for e, err := range store.Batches(ctx, m, tiering.OffsetRange{First: m.StartOffset, Next: m.NextOffset}) {
		if err != nil {
			return err
		}
		for r, err := range codec.Records(e.Payload) {
			var state *transaction.State
			if err == nil {
				state, err = transaction.CommitIn(r.Value)
			}
			if err != nil {
				return meta.Errorf(meta.ErrCorrupt, "shard %s at offset %d: %w", sh.Of, e.Offset, err)
			}
			if state != nil {
				visit(state)
			}
		}
	}
	return nil
}
