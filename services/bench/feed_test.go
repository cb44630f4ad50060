package bench

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

var (
	feedSources  = flag.Int("feed-sources", 10_000, "the sources in BenchmarkFeed; BenchmarkFeedUnmatched has a tenth as many streams")
	feedBytes    = flag.Int("feed-bytes", 256, "the size of their records, at least 8")
	feedInFlight = flag.Int("feed-in-flight", 1024, "the unacknowledged appends at full speed")
	feedTurns    = flag.Int("feed-turns", 10, "the turns of each cluster, and of the measurement of latency")
	feedTurn     = flag.Duration("feed-turn", 3*time.Second, "the length of a turn; BenchmarkFeedUnmatched takes half of it")
	feedLatency  = flag.Bool("feed-latency", true, "whether BenchmarkFeed also measures latency")
	feedProfiles = flag.String("feed-profiles", "", "an existing directory for processor profiles from BenchmarkFeed and heap profiles from BenchmarkFeedIdle")
)

// feedBacklog is the most records that are sent and not yet in the feed. It makes a slow feed lower the rate of appends.
const feedBacklog = 10_000

// feed-append and feed-p99: the rate of appends to sources whose feed keeps up, against a cluster without feeds; and at
// half of that rate, the p99 until a reader of the feed has a record, against that until its append is acknowledged.
//
// Two clusters of three brokers run side by side. A turn ends only when the feed has all of its records, and no client
// reads the feed meanwhile. At the end the feed must have each record once, in the order of its source.
func BenchmarkFeed(b *testing.B) {
	for b.Loop() {
		fed, plain := startFeedPair(b)
		with, without := newFeedLoad(fed, *feedSources, scaleStream), newFeedLoad(plain, *feedSources, scaleStream)
		with.copied = true
		rate := alternate(with, without, *feedTurn)
		plain.must(plain.client.Close())
		plain.Kill()
		if *feedLatency {
			b.ReportMetric(with.latency(rate/2), "p99")
		}
		if *feedProfiles != "" {
			with.saveProfiles()
		}
		fed.verifyFeed(*feedSources, with.sent)
	}
}

// feed-unmatched: the rate of appends to streams that the feed of their namespace does not match, against a cluster without feeds.
func BenchmarkFeedUnmatched(b *testing.B) {
	streams, other := max(1, *feedSources/10), func(i int) string { return fmt.Sprint("users/other-", i) }
	for b.Loop() {
		fed, plain := startFeedPair(b)
		alternate(newFeedLoad(fed, streams, other), newFeedLoad(plain, streams, other), *feedTurn/2)
		if n := fed.awaitCopies(0); n != 0 {
			b.Fatalf("the feed has %d records, want none", n)
		}
	}
}

// alternate reports the ratios of the rates of two loads, and returns the rate of the first over all of its turns.
// Background work of one cluster can fall into the other's turn, so it logs that share.
func alternate(with, without *feedLoad, turn time.Duration) float64 {
	loads := [...]*feedLoad{with, without}
	var records, seconds, cpu, cpuInTurns [2]float64
	for i, l := range loads {
		l.saturate(turn) // This warms up.
		cpu[i] = l.cpu()
	}
	turnOf := func(i int) func() float64 {
		return func() float64 {
			before, began := loads[i].cpu(), time.Now()
			n := float64(loads[i].saturate(turn))
			took := time.Since(began).Seconds()
			records[i] += n
			seconds[i] += took
			cpuInTurns[i] += loads[i].cpu() - before
			return n / took
		}
	}
	ratios := pairs.Measure(with.b, *feedTurns, turnOf(0), turnOf(1))
	pairs.Report(with.b, pairs.Figure, ratios)
	for i, name := range [...]string{"with", "without"} {
		used := loads[i].cpu() - cpu[i]
		with.b.Logf("%s a feed: %.0f records/s, %.0f µs of the brokers' processor time each, %.0f%% of it outside their turns; a turn ended %.0f ms after its last append was sent",
			name, records[i]/seconds[i], used/records[i]*1e6, 100*(1-cpuInTurns[i]/used), 1000*(seconds[i]/float64(len(ratios))-turn.Seconds()))
	}
	return records[0] / seconds[0]
}

// feedLoad appends single records to many streams in rotation.
type feedLoad struct {
	*feedCluster
	producers []*sdk.Producer
	copied    bool // The streams are sources of the feed.
	sent      int
	pending   sync.WaitGroup
}

// newFeedLoad creates the streams with a first append.
func newFeedLoad(c *feedCluster, streams int, name func(int) string) *feedLoad {
	l, places := &feedLoad{feedCluster: c}, make(chan struct{}, 128)
	for i := range streams {
		l.producers = append(l.producers, c.client.Producer(name(i), sdk.ProducerOptions{DeliveryTimeout: time.Minute}))
		places <- struct{}{}
		l.send(0, func() { <-places })
	}
	l.pending.Wait()
	return l
}

// send appends a record that begins with a number to the next stream, and calls done with its answer.
func (l *feedLoad) send(number int, done func()) {
	if l.b.Failed() {
		l.pending.Wait()
		l.b.FailNow()
	}
	value := make([]byte, *feedBytes)
	binary.BigEndian.PutUint64(value, uint64(number))
	l.pending.Add(1)
	l.must(l.producers[l.sent%len(l.producers)].AppendAsync(l.b.Context(), sdk.Record{Value: value}, func(_ sdk.Position, err error) {
		defer l.pending.Done()
		if done(); err != nil && !l.b.Failed() {
			l.b.Error(err)
		}
	}))
	l.sent++
}

// saturate appends at full speed for a period. It returns the number of records once all are acknowledged and copied.
func (l *feedLoad) saturate(period time.Duration) int {
	first, copies, places := l.sent, l.sent, make(chan struct{}, *feedInFlight)
	for began := time.Now(); time.Since(began) < period; {
		if l.copied && l.sent-copies >= feedBacklog {
			copies = l.awaitCopies(l.sent - feedBacklog + 1)
		}
		places <- struct{}{}
		l.send(0, func() { <-places })
	}
	l.pending.Wait()
	if l.copied {
		l.awaitCopies(l.sent)
	}
	return l.sent - first
}

// latency appends at a fixed rate without waiting for answers. It returns the median over the turns of the p99 of
// delivery against that of the append. Both count from the time at which a record was due.
func (l *feedLoad) latency(rate float64) float64 {
	perTurn := max(1, int(rate*feedTurn.Seconds()))
	total := perTurn * (*feedTurns + 1) // The first turn warms up.
	acked, delivered := make([]time.Duration, total), make([]time.Duration, total)
	ctx, cancel := context.WithTimeout(l.b.Context(), time.Duration(*feedTurns)**feedTurn+time.Minute)
	defer cancel()
	var tails []sdk.Position
	for shard := range uint32(feedShards) {
		tails = append(tails, sdk.Position{Shard: shard, Offset: l.feedTail(shard)})
	}
	began := time.Now()
	due := func(i int) time.Time { return began.Add(time.Duration(float64(i) / rate * float64(time.Second))) }
	var reader errgroup.Group
	reader.Go(func() error {
		for r, err := range l.client.Read(ctx, feedName, sdk.FromPositions(tails...), sdk.Follow(), sdk.Limit(uint64(total))) {
			if err != nil {
				return fmt.Errorf("following the feed: %w", err)
			}
			i := int(binary.BigEndian.Uint64(r.Value))
			delivered[i] = time.Since(due(i))
		}
		return nil
	})
	for i := range total {
		time.Sleep(time.Until(due(i)))
		l.send(i, func() { acked[i] = time.Since(due(i)) })
	}
	l.pending.Wait()
	l.must(reader.Wait())
	if i := slices.Index(delivered, 0); i >= 0 {
		l.b.Fatalf("record %d of %d was not delivered", i, total)
	}
	compare := func(name string, from, to int) float64 {
		a, d := acked[from:to], delivered[from:to]
		ratio := percentile(d, 99).Seconds() / percentile(a, 99).Seconds()
		l.b.Logf("%s at %.0f records/s: delivery p50 %v, p99 %v; append p50 %v, p99 %v: %.2f", name, rate, median(d), percentile(d, 99), median(a), percentile(a, 99), ratio)
		return ratio
	}
	var ratios []float64
	for t := 1; t <= *feedTurns; t++ {
		ratios = append(ratios, compare(fmt.Sprint("turn ", t), t*perTurn, (t+1)*perTurn))
	}
	compare("all turns", perTurn, total)
	return median(ratios)
}

// saveProfiles profiles all brokers during three further turns at full speed, which count for no figure.
func (l *feedLoad) saveProfiles() {
	period := max(time.Second, (3 * *feedTurn).Truncate(time.Second))
	var all errgroup.Group
	for i := range l.Brokers {
		all.Go(func() error {
			data, err := l.profile(i, fmt.Sprint("profile?seconds=", period.Seconds()))
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(*feedProfiles, name(i)+".cpu"), data, 0o600)
		})
	}
	l.saturate(period)
	l.must(all.Wait())
}
