package bench

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

var (
	feedSources  = flag.Int("feed-sources", 10_000, "the sources in BenchmarkFeed")
	feedBytes    = flag.Int("feed-bytes", 256, "the size of their records")
	feedInFlight = flag.Int("feed-in-flight", 1024, "the unacknowledged appends at full speed")
	feedTurns    = flag.Int("feed-turns", 10, "the turns of each cluster")
	feedTurn     = flag.Duration("feed-turn", 3*time.Second, "the length of a turn")
	feedProfiles = flag.String("feed-profiles", "", "an existing directory for processor profiles from BenchmarkFeed")
)

// feedBacklog is the most records that are sent and not yet in the feed. It makes a slow feed lower the rate of appends.
const feedBacklog = 10_000

// feed-append: the rate of appends to sources whose feed keeps up, against a cluster without feeds.
//
// Two clusters of three brokers run side by side. A turn ends only when the feed has all of its records, and no client
// reads the feed meanwhile. At the end the feed must have each record once, in the order of its source.
func BenchmarkFeed(b *testing.B) {
	sources := pairs.Size(*feedSources, 20)
	for b.Loop() {
		fed, plain := startFeedPair(b)
		with, without := newFeedLoad(fed, sources, scaleStream), newFeedLoad(plain, sources, scaleStream)
		with.copied = true
		alternate(with, without, pairs.Size(*feedTurn, 100*time.Millisecond))
		plain.must(plain.client.Close())
		plain.Kill()
		if *feedProfiles != "" {
			with.saveProfiles()
		}
		fed.verifyFeed(sources, with.sent)
	}
}

// alternate reports the ratios of the rates of two loads.
// Background work of one cluster can fall into the other's turn, so it logs that share.
func alternate(with, without *feedLoad, turn time.Duration) {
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
		l.send(func() { <-places })
	}
	l.pending.Wait()
	return l
}

// send appends a record to the next stream, and calls done with its answer.
func (l *feedLoad) send(done func()) {
	if l.b.Failed() {
		l.pending.Wait()
		l.b.FailNow()
	}
	value := make([]byte, *feedBytes)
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
		l.send(func() { <-places })
	}
	l.pending.Wait()
	if l.copied {
		l.awaitCopies(l.sent)
	}
	return l.sent - first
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
