package control

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

const (
	sampleEvery   = 15 * time.Second
	sampleTimeout = 2 * time.Second
	// Traffic must be uneven for shortestSkew before shards move. That time doubles whenever they
	// have moved, so that the balancer stops following load that wanders.
	shortestSkew, longestSkew = 2 * time.Minute, 128 * time.Minute
	// forgetMovesAfter is the time without such moves after which shortestSkew applies again.
	forgetMovesAfter = 6 * time.Hour
)

// skewDetector decides when the brokers' traffic has been uneven for long enough. It does no I/O.
type skewDetector struct {
	sampled  time.Time
	brokers  []brokerSkew
	moved    time.Time     // When shards last moved for their traffic.
	patience time.Duration // How long a skew must last after that.
}

type brokerSkew struct {
	appended uint64
	side     int // 1 if the broker is far above the mean, -1 if it is far below, and otherwise 0.
	since    time.Time
}

// restart forgets the samples. It must be called when the brokers change.
func (d *skewDetector) restart() { d.brokers = nil }

// sample takes the reports of all brokers, and reports whether to plan moves.
func (d *skewDetector) sample(now time.Time, reports []load.Report) (lasting bool) {
	previous, seconds := d.brokers, now.Sub(d.sampled).Seconds()
	d.sampled = now
	d.brokers = make([]brokerSkew, len(reports))
	for i, r := range reports {
		d.brokers[i] = brokerSkew{appended: r.Appended, since: now}
	}
	if len(previous) != len(reports) {
		return false
	}
	rates, mean := make([]float64, len(reports)), 0.0
	for i, r := range reports {
		rates[i] = (float64(r.Appended) - float64(previous[i].appended)) / seconds
		mean += rates[i] / float64(len(reports))
	}
	tolerance := max(mean/4, leastImbalance)
	for i := range d.brokers {
		b := &d.brokers[i]
		b.side = oneIf(rates[i] > mean+tolerance) - oneIf(rates[i] < mean-tolerance)
		if b.side != 0 && b.side == previous[i].side {
			b.since = previous[i].since
		}
		lasting = lasting || now.Sub(b.since) >= d.required(now)
	}
	return lasting
}

func (d *skewDetector) required(now time.Time) time.Duration {
	if now.Sub(d.moved) > forgetMovesAfter {
		return shortestSkew
	}
	return d.patience
}

// noteMoves records that shards have moved for their traffic.
func (d *skewDetector) noteMoves(now time.Time) {
	d.patience = min(2*d.required(now), longestSkew)
	d.moved = now
}

// awaitSkew samples the traffic until it calls for a plan, or until a registration or a broker's
// fitness changes. It reads no row of the catalog.
func (b *balancer) awaitSkew(ctx, verdict context.Context, after meta.Revision, brokers []catalog.BrokerRow) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watched := make(chan error, 1)
	go func() {
		err := b.registered(ctx, verdict, after, long)
		cancel()
		watched <- err
	}()
	for job.Sleep(ctx, sampleEvery); ctx.Err() == nil; job.Sleep(ctx, sampleEvery) {
		reports, complete := b.askLoad(ctx, brokers)
		if complete && b.skew.sample(time.Now(), reports) {
			b.skew.restart()
			b.forTraffic = true
			b.due = time.Now()
			cancel()
			<-watched
			return nil
		}
	}
	return <-watched
}

// askLoad returns the brokers' reports. If one is missing, that broker would look idle.
// Nothing is moved for its traffic then.
func (b *balancer) askLoad(ctx context.Context, brokers []catalog.BrokerRow) (_ []load.Report, complete bool) {
	if b.Load == nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	reports, errs := make([]load.Report, len(brokers)), make([]error, len(brokers))
	var calls sync.WaitGroup
	for i, broker := range brokers {
		calls.Go(func() { reports[i], errs[i] = b.Load(ctx, broker) })
	}
	calls.Wait()
	if err := errors.Join(errs...); err != nil {
		b.Logger.Debug("a broker does not report its load", "error", err)
		return reports, false
	}
	return reports, true
}

// busyRows yields the rows of the streams that have a shard with a rate.
func (b *balancer) busyRows(ctx context.Context, rates map[meta.ShardID]int64) iter.Seq2[catalog.ShardRow, error] {
	streams := map[meta.ShardID]bool{}
	for id := range rates {
		streams[streamOf(id)] = true
	}
	return func(yield func(catalog.ShardRow, error) bool) {
		for _, id := range slices.SortedFunc(maps.Keys(streams), meta.ShardID.Compare) {
			rows, err := b.cat.Shards().Of(ctx, catalog.StreamRow{Name: id.Stream, Incarnation: id.Incarnation})
			if err != nil {
				yield(catalog.ShardRow{}, err)
				return
			}
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
		}
	}
}
