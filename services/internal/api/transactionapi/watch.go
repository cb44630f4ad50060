package transactionapi

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// watchEvery is how often the leader of a shard asks the coordinator about the transactions that stay open.
const watchEvery = 2 * time.Second

// WatchTransactions implements [broker.Observer]. Its questions also elect a coordinator that has failed.
func (o Service) WatchTransactions(t *broker.Term, id meta.ShardID) {
	defer o.held.shards.Delete(t)
	var before *participant.State
	pass := func(ctx context.Context) error {
		held := t.WatchedTransactions()
		if held == nil {
			return job.End(nil)
		}
		var old []Marker
		for _, open := range held.Open() {
			if open.Lineage != t.Lineage() || before.Named(open.Marker) != nil {
				old = append(old, open.Marker)
			}
		}
		before = held
		o.held.shards.Delete(t)
		if len(old) > 0 {
			o.held.shards.Store(t, id.Stream)
		}
		_, err := api.InParallel(len(old), func(i int) (struct{}, error) { return struct{}{}, o.resolveOpen(ctx, t, id, old[i]) })
		if held.CanSpill(o.opts.ChunkRanges) {
			err = errors.Join(err, o.spill(ctx, t, id, held))
		}
		if err != nil && ctx.Err() == nil {
			o.transactions.Report(ctx, "a shard cannot end a transaction or store its aborted ranges yet", meta.Errorf(meta.ErrUnavailable, "shard %s: %v", id, err))
		}
		return err
	}
	_ = job.Periodic{Name: job.Transactions, Pass: pass, Every: watchEvery, Quiet: true}.Run(t.Context())
}

func (c *state) resolveOpen(ctx context.Context, t *broker.Term, id meta.ShardID, begin Marker) error {
	begin.Lineage = t.Lineage()
	r, err := c.callPeer(ctx, id, ResolveCall{begin})
	if err == nil && r.Marker != nil {
		_, err = c.callPeer(ctx, id, EndCall{Marker: *r.Marker})
	}
	return err
}

// spill moves a chunk of aborted ranges out of a shard's state.
func (c *state) spill(ctx context.Context, t *broker.Term, id meta.ShardID, held *participant.State) error {
	ctx, cancel := context.WithTimeout(ctx, c.core.Throttle)
	defer cancel()
	if taking, err := c.broker.Snapshots().Taking(ctx); taking || err != nil {
		return err
	}
	chunks, err := c.core.CreateAttached(ctx, id.Stream, id.Incarnation, participant.ChunkOwner, catalog.CreateStream{Shards: 1})
	if err != nil {
		return err
	}
	value, e := held.NextSpill(c.opts.ChunkRanges)
	r, err := c.callPeer(ctx, chunks, SpillCall{value})
	if err != nil {
		return err
	}
	// A snapshot that has begun meanwhile may lack the chunk.
	if taking, err := c.broker.Snapshots().Taking(ctx); taking || err != nil {
		return err
	}
	e.Chunk.Record = r.Offset
	return t.Spill(ctx, e)
}

// heldMetric reports the records behind the transactions that have been open for some seconds.
type heldMetric struct {
	shards sync.Map // From *broker.Term to its meta.StreamName.
}

func (*heldMetric) desc() *prometheus.Desc {
	return prometheus.NewDesc("varve_transaction_held_records",
		"Records that readers cannot see yet, in the shards that this broker leads and whose transaction has been open for some seconds.",
		[]string{"stream"}, nil)
}

func (m *heldMetric) Describe(out chan<- *prometheus.Desc) { out <- m.desc() }

func (m *heldMetric) Collect(out chan<- prometheus.Metric) {
	const maxStreams = 1000
	sums, desc := map[meta.StreamName]meta.Offset{}, m.desc()
	m.shards.Range(func(term, stream any) bool {
		sums[stream.(meta.StreamName)] += term.(*broker.Term).Ends().Unstable
		return len(sums) < maxStreams
	})
	for stream, n := range sums {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), stream.String())
	}
}
