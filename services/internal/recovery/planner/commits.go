package planner

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

// commits is what the archived log of the coordinator says. Its zero value knows of no transaction.
type commits struct {
	// newest is the coordinator's last stamp in each namespace. The log has every decision up to it.
	newest map[string]entry.Stamp
	// doubtful has the streams in which a transaction that may have lost its output may have committed positions.
	doubtful map[meta.StreamName]bool
}

// areWhole reports whether the transactions that have committed positions in a shard are known to have their output
// in the bucket. To set those positions back would make an exactly-once pipeline write that output twice.
func (c commits) areWhole(stream meta.StreamName, t *participant.State) bool {
	newest, known := c.newest[stream.Namespace]
	return known && !c.doubtful[stream] && t.LastCommit().Compare(newest) <= 0
}

func (c commits) add(s *transaction.State, doubtful bool) {
	for _, stamp := range []entry.Stamp{s.Last.Number, s.Last.Decided} {
		if stamp.Compare(c.newest[s.Namespace]) > 0 {
			c.newest[s.Namespace] = stamp
		}
	}
	for _, p := range s.Guarded() {
		if doubtful && p.Consumes {
			c.doubtful[p.In(s.Namespace).Stream] = true
		}
	}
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
	p.commits = commits{newest: map[string]entry.Stamp{}, doubtful: map[meta.StreamName]bool{}}
	torn := map[string]bool{}
	seen := map[transaction.Name]bool{}
	for _, sh := range shards {
		if sh.Chosen.IsZero() {
			continue
		}
		horizon := p.horizon(sh.Chosen.Lineage.Generation())
		err := eachState(ctx, v.Store(), sh, func(s *transaction.State) {
			inherited := meta.Lineage(s.Last.Number.Lineage).Generation() < p.served // An earlier restore has dealt with it.
			doubtful := !s.Last.Archive && s.Used >= horizon && !inherited
			if doubtful && s.Last.Commits() && len(s.Last.Participants) > 1 {
				torn[s.String()] = true
			}
			// The first state of an id stands for its earlier commits, which the log may have dropped.
			p.commits.add(s, doubtful && (s.Last.Commits() || !seen[s.Name]))
			seen[s.Name] = true
		})
		if err != nil { // What is missing may be doubtful.
			clear(p.commits.newest)
		}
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

// eachState passes on the states of the ids in one shard of the coordinator's log, oldest first.
func eachState(ctx context.Context, store *tiering.Store, sh *Shard, visit func(*transaction.State)) error {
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
				state, err = transaction.StateIn(r.Value)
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
