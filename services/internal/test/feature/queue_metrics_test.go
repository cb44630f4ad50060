package feature_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

const hibernateSoon = "--hibernate-after=1m"

// scrapeAll adds up the metrics of all brokers.
func (w *queueWorld) scrapeAll() map[string]float64 {
	sums := map[string]float64{}
	for _, n := range w.Running() {
		for series, value := range n.Scrape() {
			sums[series] += value
		}
	}
	return sums
}

// awaitGauges waits until the gauges that are not 0 are these, such as "ready=1 lag=1".
func (w *queueWorld) awaitGauges(want string) {
	w.T.Helper()
	var got []string
	for range 20 {
		sums := w.scrapeAll()
		got = nil
		for _, name := range strings.Fields("queue_ready_jobs queue_blocked_jobs queue_running_jobs queue_retrying_jobs queue_delayed_jobs queue_paused " +
			"queue_dead_letter_records group_lag_records backlog_stale_streams") {
			if v := sums["varve_"+name]; v != 0 {
				got = append(got, fmt.Sprintf("%s=%v", strings.Split(name, "_")[1], v))
			}
		}
		if strings.Join(got, " ") == want {
			return
		}
		w.Advance(time.Second)
	}
	w.T.Fatalf("the gauges are %q, want %q", got, want)
}

// hibernateWhileScraped returns a function that checks that no shard has woken since.
func (w *queueWorld) hibernateWhileScraped(ids ...meta.ShardID) (check func()) {
	w.T.Helper()
	awake := func() (n int) {
		for row, err := range w.Any().Catalog.Shards().EachServed(w.ctx) {
			if w.ok(err); !row.ID.Stream.Internal() || strings.HasPrefix(row.ID.Stream.Name, "of/") {
				n++
			}
		}
		return n
	}
	w.Within(10*time.Minute, "all shards hibernate", func() bool {
		w.scrapeAll()
		w.Advance(15 * time.Second)
		return awake() == 0
	})
	epochs := func() (sum meta.Epoch) {
		rows, err := w.Any().Catalog.Shards().Find(w.ctx, ids)
		w.ok(err)
		for _, row := range rows {
			sum += row.Epoch
		}
		return sum
	}
	before := epochs()
	return func() {
		w.T.Helper()
		if awake() > 0 || epochs() != before {
			w.T.Fatal("a shard has woken, want all to hibernate")
		}
	}
}

func TestQueueGaugesStayTrueWithoutWorkers(t *testing.T) {
	withQueue(t, 3, func(t *testing.T, w *queueWorld) {
		w.rejectInTurn(3)
		w.add(1, "fails", "runs")
		jobs := w.expect("fails#1 runs#1")
		w.ok(jobs[0].Nack(w.ctx, 30*time.Minute, ""))
		w.Settle()
		_, err := w.Redrive(w.ctx, 0)
		w.ok(err)
		w.send(delayed("later", 15*time.Minute))
		w.add(2, "waits")
		w.awaitGauges("ready=2 running=1 retrying=1 delayed=1 dead=2 lag=5")
		w.ok(jobs[1].Ack(w.ctx))

		const idle = "ready=2 retrying=1 delayed=1 dead=2 lag=4"
		stillHibernating := w.hibernateWhileScraped(w.shard(0), w.shard(1), w.shard(2))
		w.awaitGauges(idle)
		for _, n := range w.Nodes {
			w.ok(n.Stop())
			w.awaitGauges(idle)
			n.Start()
			w.awaitGauges(idle)
		}
		w.Advance(15 * time.Minute)
		w.awaitGauges("ready=3 retrying=1 dead=2 lag=4")
		w.Advance(15 * time.Minute)
		w.awaitGauges("ready=4 dead=2 lag=4")
		if age := w.scrapeAll()[`varve_queue_oldest_ready_seconds{group="workers",namespace="n",stream="jobs"}`]; age < 1800 || age > 3600 {
			t.Errorf("the oldest ready job is %v seconds old, want over half an hour", age)
		}
		stillHibernating()

		w.add(1, "new")
		w.awaitGauges("ready=5 dead=2 lag=5")
		w.Leader(w.shard(1)).Kill()
		w.awaitGauges("ready=5 dead=2 lag=5")
		w.ok(w.Queue.Delete(w.ctx))
		w.awaitGauges("")
	}, hibernateSoon)
}

func TestGaugesTellBlockedJobsFromReadyOnes(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.put(0, jobRecord("ada", "a1", 0), jobRecord("ada", "a2", 0), jobRecord("ada", "a3", 0))
		w.awaitGauges("ready=3 lag=3")
		jobs, err := w.Receive(w.ctx, 1, time.Second)
		w.ok(err)
		w.ok(jobs[0].Nack(w.ctx, time.Hour, "no"))
		w.awaitGauges("blocked=2 retrying=1 lag=3")

		stillHibernating := w.hibernateWhileScraped(w.shard(0))
		w.Advance(15 * time.Minute)
		w.awaitGauges("blocked=2 retrying=1 lag=3")
		if age := w.scrapeAll()[`varve_queue_oldest_ready_seconds{group="workers",namespace="n",stream="jobs"}`]; age < 900 {
			t.Errorf("the age for the alert is %v seconds, want the 15 minutes for which the jobs are blocked", age)
		}
		stillHibernating()

		w.put(0, jobRecord("bob", "b1", 0), jobRecord("ada", "a4", 0))
		w.awaitGauges("ready=1 blocked=3 retrying=1 lag=5")
	}, hibernateSoon)
}

func TestDescribingAnUnreadBacklogWakesNoShard(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		for want := uint64(1); want <= 2; want++ {
			w.send(delayed("later", time.Hour))
			w.AwaitHibernation(w.shard(0))
			if s := w.describe().GetShards()[0]; s.GetDelayed() != want || !w.Hibernates(w.shard(0)) {
				t.Fatalf("the shard is {%v}, hibernating: %t; want %d delayed jobs in a hibernating shard", s, w.Hibernates(w.shard(0)), want)
			}
		}
	}, hibernateSoon)
}

// A job that becomes due makes a scrape read the backlog again. The broker looks for idle shards after 8, 16 and 24 minutes.
func TestReadingABacklogDoesNotPostponeHibernation(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.send(delayed("later", 11*time.Minute))
		for range 20 {
			w.scrapeAll()
			w.Advance(time.Minute)
		}
		if !w.Hibernates(w.shard(0)) {
			t.Error("the shard is awake, want it to hibernate")
		}
	}, "--hibernate-after=8m")
}

func TestQueueGaugesFollowPausesNewShardsAndDeletes(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.awaitGauges("")
		_, err := w.Any().Client.Queues.ConfigureQueue(w.ctx, &varvev1.ConfigureQueueRequest{Stream: jobsStream, Group: "workers", Settings: &varvev1.QueueSettings{Paused: new(true)}})
		w.ok(err)
		w.Grow(jobsStream, 3)
		w.add(2, "a")
		w.awaitGauges("ready=1 paused=1 lag=1")
		w.Kill()
		w.Start()
		w.awaitGauges("ready=1 paused=1 lag=1")
		w.hibernateWhileScraped()
		w.awaitGauges("ready=1 paused=1 lag=1")
		w.Cluster.Delete(w.shard(0))
		w.awaitGauges("")
	}, hibernateSoon)
}

func TestAProbingQueueHasAGauge(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c", "d", "e")
		for _, j := range w.expect("a#1 b#1 c#1 d#1 e#1") {
			w.ok(j.Nack(w.ctx, time.Hour, "the database is down"))
		}
		w.Eventually("the queue probes", func() bool { return w.scrapeAll()["varve_queue_probing"] == 1 })
		w.hibernateWhileScraped()
		w.Advance(15 * time.Minute)
		w.Eventually("the grace period ends", func() bool { return w.scrapeAll()["varve_queue_probing"] == 0 })
	}, hibernateSoon)
}

func TestScrapesOfIdleQueuesMakeNoBucketRequests(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		for i := range 30 {
			name := fmt.Sprintf("n/dead/%d", i)
			w.Append(w.Create(name, 1)[0], "a")
			_, err := w.client.Queue(name, "workers").Configure(w.ctx, sdk.QueueSettings{})
			w.ok(err)
		}
		stillHibernating := w.hibernateWhileScraped()
		w.Kill()
		w.Start()
		var ends []func()
		for _, n := range w.Nodes {
			ends = append(ends, n.Faults.Inject(fault.Fault{Op: fault.Get, Delay: time.Minute, Times: -1}))
		}
		w.awaitGauges("stale=30")
		for _, end := range ends {
			end()
		}
		t.Logf("first figures of 30 queues: %+v", w.Measure(func() { w.awaitGauges("ready=30 lag=30") }))
		w.Advance(61 * time.Minute) // All caches expire.
		w.Settle()
		if traffic := w.Measure(func() { w.awaitGauges("ready=30 lag=30") }); traffic.Requests != 0 {
			t.Errorf("a scrape made %d requests to the bucket, want none", traffic.Requests)
		}
		stillHibernating()
	}, hibernateSoon)
}

func TestABrokerWithoutTheCatalogCountsNoQueueTwice(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.add(0, "a")
		w.hibernateWhileScraped()
		for _, n := range w.Nodes {
			w.awaitGauges("ready=1 lag=1")
			heal := n.CutCatalog()
			w.Advance(time.Minute)
			w.awaitGauges("ready=1 lag=1 stale=1")
			heal()
		}
	}, hibernateSoon)
}

func TestTheLagOfAGroupCountsOnceInAHibernatingShard(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c", "d")
		for i, n := range w.Nodes {
			w.Commit(w.shard(0), "readers", uint64(i+1))
			w.Lead(n, w.shard(0))
			n.Scrape() // The former leader has no scrape while the shard is awake.
			w.AwaitHibernation(w.shard(0))
			w.awaitGauges(fmt.Sprintf("lag=%d", 3-i))
		}
	}, hibernateSoon)
}

func TestALagThatCannotBeCountedIsAnError(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.rejectInTurn(1)
		w.Settle()
		request := &varvev1.GetProgressRequest{Group: "n/workers", Stream: jobsStream}
		_, err := w.Any().Client.Consumers.GetProgress(w.ctx, request)
		w.ok(err)
		_, err = w.Redrive(w.ctx, 0)
		w.ok(err)
		w.AwaitHibernation(w.internalStreams()[0].Shard(1))
		w.Kill()
		w.Start()
		w.add(0, "a")
		n := w.Leader(w.shard(0))
		var ends []func()
		for _, slowed := range w.Nodes { // A single broker with this fault would be demoted, and the others would answer.
			ends = append(ends, slowed.Faults.Inject(fault.Fault{Op: fault.Get, Delay: time.Minute, Times: -1}))
		}
		_, err = n.Client.Consumers.GetProgress(w.ctx, request)
		nodetest.Refused(t, err, varvev1.Reason_REASON_UNAVAILABLE)
		_, err = n.Client.Groups.ListPositions(w.ctx, &varvev1.ListPositionsRequest{Stream: jobsStream})
		w.ok(err)
		_, err = n.Client.Groups.ListPositions(w.ctx, &varvev1.ListPositionsRequest{Stream: jobsStream, Group: new("workers")})
		nodetest.Refused(t, err, varvev1.Reason_REASON_UNAVAILABLE)
		for _, end := range ends {
			end()
		}
		w.Advance(time.Minute)
		if got, err := n.Client.Consumers.GetProgress(w.ctx, request); err != nil || got.GetShards()[0].GetLag() != 2 {
			t.Errorf("the progress is {%v} (error %v), want a lag of 2", got, err)
		}
	}, hibernateSoon)
}
