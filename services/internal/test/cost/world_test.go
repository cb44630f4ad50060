//go:build cost

package cost_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// With these delays, simulated time decides which requests share a sync, and the scheduler does not.
const (
	networkDelay = 100 * time.Microsecond
	syncDelay    = 500 * time.Microsecond
)

// The stream of the operations that need only one. Kafka and HTTP find it in the default namespace.
const (
	topic  = "events"
	stream = meta.DefaultNamespace + "/" + topic
)

// value is the value of every small record: 100 bytes of JSON.
var value = `"` + strings.Repeat("v", 98) + `"`

// world is the cluster of one measurement.
type world struct {
	*nodetest.Cluster
	ctx    context.Context
	client *sdk.Client
	units  int // See [operation].

	meter  meter
	totals []counts
}

// measure runs an operation on a new cluster, and returns its counts for one unit.
func measure(t *testing.T, op operation) counts {
	w := &world{units: op.units}
	synctest.Test(t, func(t *testing.T) {
		// The deadline ends an operation that hangs. It leaves time for a shard to hibernate.
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		w.Cluster, w.ctx = nodetest.New(t, w.options()), ctx
		w.start()
		op.run(w)
	})
	if len(w.totals) != 1 {
		t.Fatalf("the operation made %d measurements, want 1", len(w.totals))
	}
	each := w.totals[0]
	for k := range each {
		each[k] /= float64(op.units)
	}
	return each
}

func (w *world) options() nodetest.Options {
	return nodetest.Options{Brokers: 3, Tune: w.meter.attach}
}

func (w *world) start() {
	w.Start()
	w.Delay(networkDelay, syncDelay)
	w.client = w.SDK(sdk.Options{})
}

// quiesce waits for the delayed effects of the preparation. It returns at a fixed second of a minute,
// so that a short measurement always meets the same periodic jobs.
func (w *world) quiesce() {
	w.Advance(15 * time.Second)
	const second = 37500 * time.Millisecond
	time.Sleep(time.Until(time.Now().Add(-second).Truncate(time.Minute).Add(time.Minute + second)))
}

// measure counts the work that is done while run runs.
func (w *world) measure(run func()) {
	w.totals = append(w.totals, w.meter.count(w.Cluster, run))
}

// measureOnce measures an operation that cannot be repeated and that mostly waits. The brokers' timers then allocate
// as much as the operation does, so it subtracts the allocations of an idle cluster at the same seconds of a later minute.
func (w *world) measureOnce(run func()) {
	w.quiesce()
	began := time.Now()
	total := w.meter.count(w.Cluster, run)
	took := time.Since(began)

	w.quiesce()
	idle := w.meter.count(w.Cluster, func() { time.Sleep(took) })
	total[allocations] -= idle[allocations]
	w.totals = append(w.totals, total)
}

// warmUp is the number of calls that [world.repeat] does not count.
const warmUp = 2

// repeat measures one call of do for each unit. Two earlier calls are not counted: one that may create
// state, and one that opens the connections and sessions that have been closed while idle.
func (w *world) repeat(do func()) {
	do()
	w.quiesce()
	do()
	w.measure(func() {
		for range w.units {
			do()
		}
	})
}

// together calls do with the numbers from 0 to n-1 at the same time, and waits for all calls.
func (w *world) together(n int, do func(i int) error) {
	var calls errgroup.Group
	for i := range n {
		calls.Go(func() error { return do(i) })
	}
	w.Must(calls.Wait())
}

// createStream creates the stream, with one shard that has one record.
func (w *world) createStream() meta.ShardID { return w.LedBy(w.Nodes[0], stream) }

// smallStreams creates streams with one record each.
func (w *world) smallStreams(n int) []meta.ShardID {
	ids := make([]meta.ShardID, n)
	for i := range ids {
		ids[i] = w.Create(smallName(i), 1)[0]
		w.Append(ids[i], value)
	}
	return ids
}

func smallName(i int) string { return fmt.Sprintf("%s/small-%04d", meta.DefaultNamespace, i) }

func (w *world) appendTo(name string) {
	_, err := w.client.Append(w.ctx, name, []sdk.Record{{Value: []byte(value)}})
	w.Must(err)
}

// archive uploads the records of the shards, and waits until that is done.
func (w *world) archive(ids ...meta.ShardID) {
	w.together(len(ids), func(i int) error { return w.Leader(ids[i]).Broker.Archive(w.ctx, ids[i]) })
}

// wantRecords checks how many records the stream has got after its first one.
func (w *world) wantRecords(want int) {
	w.T.Helper()
	tail, err := w.client.CheckTail(w.ctx, sdk.Shard{Stream: stream})
	w.Must(err)
	if got := int(tail.Next) - 1; got != want {
		w.T.Fatalf("appended records = %d, want %d", got, want)
	}
}

// total returns the sum of a counter or a gauge over all brokers.
func (w *world) total(metric string) (sum float64) {
	for _, n := range w.Nodes {
		sum += n.Scrape()[metric]
	}
	return sum
}
