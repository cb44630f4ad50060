package feature_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: Q1, Q2
func TestQueueLeasesEndAndFailuresCount(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: 10 * time.Second})
		w.add(0, "a", "b", "c", "d", "e")
		w.Settle() // The upload of the settings may go on with these records, and its marks are entries too.
		id := w.shard(0)
		last := func() meta.LSN {
			d, err := w.Leader(id).Broker.Describe(w.ctx, id)
			w.ok(err)
			return d.Copy.Last
		}
		before := last()
		jobs := w.expect("a#1 b#1 c#1 d#1 e#1")
		w.ok(jobs[4].Extend(w.ctx, 0))
		if n := last() - before; n != 1 {
			t.Errorf("receiving five jobs and extending a lease wrote %d entries, want 1", n)
		}
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[0].Ack(w.ctx), jobs[1].Nack(w.ctx, time.Minute, ""), jobs[2].Extend(w.ctx, time.Hour), jobs[3].Release(w.ctx)))
		w.is(jobs[0].Nack(w.ctx, 0, ""), sdk.ErrStaleReceipt)
		w.ok(w.expect("d#1")[0].Ack(w.ctx))
		w.is(jobs[3].Ack(w.ctx), sdk.ErrStaleReceipt)

		time.Sleep(11 * time.Second)
		again := w.expect("e#2")
		if err := w.Ack(w.ctx, jobs[4], again[0], jobs[2]); !errors.Is(err, sdk.ErrStaleReceipt) {
			t.Errorf("an ack with an expired receipt among valid ones got %v", err)
		}
		if s := w.describe().GetShards()[0]; s.GetBacklog() != 1 || s.GetDelayed() != 1 || s.GetPosition() != 1 {
			t.Errorf("the shard is %v, want only the delayed record", s)
		}
		waited, err := w.Receive(w.ctx, 1, time.Hour)
		if w.ok(err); len(waited) != 1 || waited[0].Attempt != 2 {
			t.Errorf("a waiting receive got %v, want the second attempt of b", waited)
		}
	})
}

// Rows: Q1, Q2
func TestQueueSurvivesFailoverAndHibernation(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		const delay = 4 * time.Minute
		w.add(0, "a", "b", "c", "d")
		jobs := w.expect("a#1 b#1 c#1 d#1")
		w.ok(errors.Join(jobs[1].Ack(w.ctx), jobs[2].Nack(w.ctx, 0, ""), jobs[3].Nack(w.ctx, delay, "")))
		due := time.Now().Add(delay)
		old := w.Leader(w.shard(0))
		old.Kill()
		jobs[1] = w.expect("c#2")[0]
		old.Start()

		w.ok(errors.Join(jobs[0].Extend(w.ctx, 20*time.Minute), jobs[1].Reject(w.ctx, "bad")))
		time.Sleep(time.Minute)
		w.ok(jobs[0].Ack(w.ctx)) // The lease has kept the shard awake.
		shards := []meta.ShardID{w.shard(0), w.internalStreams()[0].Shard(0), w.internalStreams()[0].Shard(1)}
		w.AwaitHibernation(shards...)
		if d := w.describe(); d.GetDeadLetters() != 1 || d.GetShards()[0].GetDelayed() != 1 {
			t.Errorf("the hibernating queue is %v", d)
		}
		for _, id := range shards {
			if row, err := old.Catalog.Shard(w.ctx, id); err != nil || row.State != catalog.ShardHibernating {
				t.Errorf("shard %s is %s, %v, want it to hibernate", id, row.State, err)
			}
		}
		w.expect("")
		w.Advance(time.Until(due))
		w.expect("d#2")
		if len(w.letters()) != 1 {
			t.Error("the dead letter is gone after hibernation")
		}
	}, "--hibernate-after=10s")
}

// Rows: Q1
func TestDeposedLeaderDeliversNothing(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b")
		id := w.shard(0)
		old := w.Leader(id)
		stuck := old.SDK().Queue(jobsStream, "workers")
		first, err := stuck.Receive(w.ctx, 1, time.Second)
		w.ok(errors.Join(err, first[0].Ack(w.ctx)))
		old.Isolate()
		next := old.Others()[0]
		w.Lead(next, id)
		jobs, err := next.SDK().Queue(jobsStream, "workers").Receive(w.ctx, 1, time.Second)
		w.ok(errors.Join(err, jobs[0].Ack(w.ctx)))
		ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
		defer cancel()
		if jobs, _ := stuck.Receive(ctx, 1, time.Second); len(jobs) > 0 {
			t.Errorf("the old leader delivered %q after its ack", jobs[0].Value)
		}
	})
}

// Rows: Q3, Q6
func TestQueueLimitAndTrimmedRecords(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxUnfinished: 2})
		w.add(0, "a", "b", "c", "d", "e", "f")
		jobs := w.expect("a#1 b#1")
		if s := w.describe().GetShards()[0]; !s.GetAtLimit() || s.GetLowOnSpace() || s.GetLeased() != 2 || s.GetBacklog() != 6 {
			t.Errorf("the shard is %v, want it at its limit", s)
		}
		w.ok(jobs[1].Ack(w.ctx))
		w.ok(w.expect("c#1")[0].Ack(w.ctx))
		w.ok(jobs[0].Nack(w.ctx, time.Hour, ""))
		_, err := w.client.Trim(sdk.Confirmed(w.ctx), sdk.Shard{Stream: jobsStream}, 5)
		w.ok(err)
		for _, want := range []string{"f#1", ""} {
			if s := w.describe().GetShards()[0]; s.GetRemoved() != 3 || s.GetPosition() < 5 {
				t.Errorf("the shard is %v, want a, d and e removed", s)
			}
			w.ok(w.Ack(w.ctx, w.expect(want)...))
		}
	})
}

// Rows: Q4, Q5
func TestDeadLetters(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxAttempts: 2})
		headers := []sdk.Header{{Key: "h", Value: []byte("1")}, {Key: "null"}}
		_, err := w.client.Append(w.ctx, jobsStream, []sdk.Record{{Key: []byte{}, Value: []byte("a"), Headers: headers}, {Value: []byte("b")}, {Value: []byte("c")}},
			sdk.AppendOptions{Shard: new(uint32(1))})
		w.ok(err)
		other := &queueWorld{w.Cluster, w.client.Queue(jobsStream, "other"), w.ctx, w.client}
		w.ok(other.Ack(w.ctx, other.expect("a#1 b#1 c#1")...))
		jobs := w.expect("a#1 b#1 c#1")
		w.ok(errors.Join(jobs[0].Reject(w.ctx, "malformed"), jobs[1].Nack(w.ctx, 0, "first"), jobs[2].Nack(w.ctx, 0, "")))
		w.ok(w.expect("b#2 c#2")[0].Nack(w.ctx, time.Hour, "second"))
		w.Advance(time.Minute)
		w.expect("")
		_, err = w.client.Trim(w.ctx, sdk.Shard{Stream: jobsStream, Number: 1}, 3)
		w.ok(err)
		var got []string
		for _, l := range w.letters() {
			got = append(got, fmt.Sprintf("%d %s %d/%d %d %s", l.ID, l.Value, l.Shard, l.Offset, l.Attempts, l.Reason))
		}
		if want := []string{"0 a 1/0 1 malformed", "1 b 1/1 2 second", "2 c 1/2 2 the lease expired"}; !slices.Equal(got, want) {
			t.Fatalf("dead letters = %q, want %q", got, want)
		}

		_, err = w.Redrive(w.ctx, 0, 7)
		w.is(err, sdk.ErrNotFound)
		w.expect("")
		if n, err := w.Discard(w.ctx, 1, 1); err != nil || n != 1 {
			t.Errorf("discarded %d, %v, want 1", n, err)
		}
		_, err = w.Redrive(w.ctx, 1)
		w.is(err, sdk.ErrNotFound)
		if n, err := w.RedriveAll(w.ctx); err != nil || n != 2 || len(w.letters()) != 0 || w.describe().GetRedriven().GetBacklog() != 2 {
			t.Fatalf("redrove %d, %v, want 2 that are no longer listed", n, err)
		}
		other.expect("")
		jobs = w.expect("a#1 c#1")
		if j := jobs[0]; !j.Redriven || j.Key == nil || jobs[1].Key != nil || fmt.Sprint(j.Headers) != fmt.Sprint(headers) || j.Shard != 1 || jobs[1].Offset != 2 {
			t.Errorf("the redriven job is %+v, want the original", j)
		}
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[1].Reject(w.ctx, "again")))
		if l := w.letters(); len(l) != 1 || l[0].Shard != 1 || l[0].Offset != 2 || len(l[0].Headers) != 0 {
			t.Errorf("the second death is %+v, want c with its origin", l)
		}

		w.ok(w.Queue.Delete(w.ctx))
		_, err = w.Describe(w.ctx)
		w.is(err, sdk.ErrNotFound)
		w.add(0, "d")
		if w.expect("d#1"); len(w.letters()) != 0 {
			t.Error("a queue that was created again has old dead letters")
		}
	})
}

// Rows: Q4, Q5
func TestLargestRecordAndManyLetters(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxAttempts: 1, OutageGrace: -1})
		n := nodetest.Sized(2501, 101)
		large := make([]byte, 4<<20-80)
		_, _ = rand.NewChaCha8([32]byte{}).Read(large)
		w.add(0, slices.Repeat([]string{"small"}, n-1)...)
		w.add(0, string(large))
		w.ok(w.Work(w.ctx, func(context.Context, *sdk.Job) error { return errors.New("no") }, sdk.WorkOptions{Concurrency: 200, Limit: n}))
		w.awaitEmpty()
		if got := len(w.letters()); got != n {
			t.Fatalf("%d dead letters, want %d", got, n)
		}
		if got, err := w.RedriveAll(w.ctx); err != nil || int(got) != n {
			t.Fatalf("redrove %d, %v, want %d", got, err, n)
		}
		found := false
		w.ok(w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
			found = found || bytes.Equal(j.Value, large)
			return nil
		}, sdk.WorkOptions{Limit: n}))
		if !found {
			t.Error("the largest record did not come back")
		}
	})
}

// Rows: Q5, N1
func TestRecreatedStreamHasNothingOfTheOldQueue(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: time.Hour})
		w.add(0, "a", "b", "c", "d")
		jobs := w.expect("a#1 b#1 c#1 d#1")
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[1].Reject(w.ctx, ""), jobs[2].Reject(w.ctx, "")))
		_, err := w.Redrive(w.ctx, 0)
		w.ok(err)
		working := make(chan error)
		go func() {
			working <- w.client.Queue(jobsStream, "idle").Work(w.ctx, func(context.Context, *sdk.Job) error { return nil })
		}()
		w.Settle()
		down := w.Leader(w.shard(0))
		down.Kill()
		_, err = w.client.DeleteStream(w.ctx, jobsStream, 0)
		w.ok(err)
		if rows := w.internalStreams(); len(rows) != 0 {
			t.Errorf("the delete left %v", rows)
		}
		w.createJobs(1)
		down.Start()
		if err := <-working; !errors.Is(err, sdk.ErrStreamDeleted) {
			t.Errorf("a worker of the old stream ended with %v", err)
		}
		w.Queue = down.SDK().Queue(jobsStream, "workers")
		_, err = w.Describe(w.ctx)
		w.is(err, sdk.ErrNotFound)
		w.add(0, "w", "x", "y", "z")
		if fresh := w.expect("w#1 x#1 y#1 z#1"); fresh[0].Lease != 30*time.Second || len(w.letters()) != 0 {
			t.Errorf("the new queue has the lease %s and the letters %v", fresh[0].Lease, w.letters())
		}
		w.is(jobs[3].Ack(w.ctx), sdk.ErrStaleReceipt)

		// A broker that crashes within a delete leaves the dead letters to the purge.
		_, err = down.Catalog.Streams().Delete(w.ctx, w.shard(0).Stream, 0)
		w.ok(err)
		w.Within(10*time.Minute, "the purge removes the dead letters", func() bool { return len(w.internalStreams()) == 0 })
	})
}

func TestQueueRefusesBadInput(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.add(1, "a", "b")
		_, err := w.client.CommitPosition(w.ctx, jobsStream, "readers", sdk.Position{Shard: 1, Offset: 1})
		w.ok(err)
		_, err = w.client.Queue(jobsStream, "readers").Receive(w.ctx, 1, 0)
		w.is(err, sdk.ErrGroupInUse)
		if p, err := w.client.Positions(w.ctx, sdk.Shard{Stream: jobsStream}, ""); err != nil || len(p) != 0 || len(w.internalStreams()) != 0 {
			t.Errorf("the refused queue left %v, %v", p, err)
		}
		_, err = w.DiscardAll(w.ctx)
		w.is(err, sdk.ErrNotFound)
		_, err = w.client.Queue("n/missing", "g").Receive(w.ctx, 1, 0)
		w.is(err, sdk.ErrNotFound)
		_, err = w.client.Queue(jobsStream, "a/b").Receive(w.ctx, 1, 0)
		w.is(err, sdk.ErrInvalid)
		for _, s := range []sdk.QueueSettings{{Lease: -1}, {Lease: time.Millisecond}, {Lease: 13 * time.Hour}, {MaxAttempts: 1 << 16}, {MaxUnfinished: 1 << 32}} {
			_, err = w.Configure(w.ctx, s)
			w.is(err, sdk.ErrInvalid)
		}
		jobs := w.expect("a#1 b#1")
		forged := *jobs[1]
		forged.Receipt += "A"
		_, noIDs := w.Redrive(w.ctx)
		for _, err := range []error{
			w.Ack(w.ctx, jobs[0], &forged), w.client.Queue(jobsStream, "other").Ack(w.ctx, jobs[0]), noIDs,
			jobs[0].Nack(w.ctx, -1, ""), jobs[0].Nack(w.ctx, 8*24*time.Hour, ""), jobs[0].Extend(w.ctx, 1),
		} {
			w.is(err, sdk.ErrInvalid)
		}
		_, err = w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{Shard: 1, Offset: 2})
		w.is(err, sdk.ErrGroupInUse)
		if s := w.describe().GetShards()[1]; s.GetLeased() != 2 || s.GetBacklog() != 2 {
			t.Errorf("refused requests changed the shard to %v", s)
		}

		// A reset delivers the records again and ends the leases.
		w.ok(jobs[0].Ack(w.ctx))
		_, err = w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{Shard: 1}, sdk.CommitOptions{Rewind: true})
		w.ok(err)
		w.expect("a#1 b#1")
		w.is(jobs[1].Ack(w.ctx), sdk.ErrStaleReceipt)
	})
}

// Rows: Q1, Q2
func TestWorkersShareJobsThroughAnyBroker(t *testing.T) {
	withQueue(t, 4, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: 2 * time.Second})
		var mu sync.Mutex
		handled, byWorker := map[string]int{}, map[meta.BrokerID]int{}
		var workers sync.WaitGroup
		for _, n := range w.Nodes {
			q := n.SDK().Queue(jobsStream, "workers")
			workers.Go(func() {
				err := q.Work(w.ctx, func(ctx context.Context, j *sdk.Job) error {
					time.Sleep(100 * time.Millisecond)
					if string(j.Value) == "0-7" { // A slow job in each shard could occupy all handlers of one worker.
						time.Sleep(20 * time.Second) // Ten leases.
					}
					mu.Lock()
					defer mu.Unlock()
					handled[string(j.Value)]++
					byWorker[n.ID]++
					return ctx.Err()
				}, sdk.WorkOptions{Concurrency: 4, Idle: 25 * time.Second})
				if err != nil {
					t.Error(err)
				}
			})
		}
		w.Settle()
		for i := range 60 {
			var values []string
			for n := range 10 {
				values = append(values, fmt.Sprint(i, "-", n))
			}
			w.add(uint32(i%4), values...)
		}
		workers.Wait()
		total := 0
		for id, n := range byWorker {
			if total += n; n < 50 {
				t.Errorf("the worker on %s handled only %d jobs", id, n)
			}
		}
		if len(handled) != 600 || total != 600 || len(byWorker) != 3 {
			t.Errorf("%d workers handled %d different jobs %d times, want 3, 600 and 600", len(byWorker), len(handled), total)
		}
		w.expect("")
	})
}

func TestStoppedWorkerReturnsItsJobs(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c", "d", "e")
		ctx, stop := context.WithCancel(w.ctx)
		w.ok(w.Work(ctx, func(ctx context.Context, j *sdk.Job) error {
			switch string(j.Value) {
			case "a":
				return sdk.Reject(errors.New(strings.Repeat("é\xff", 1000)))
			case "b":
				return sdk.RetryAfter(errors.New("later"), time.Hour)
			case "d":
				stop()
			}
			return ctx.Err()
		}))
		if w.expect("d#1 e#1"); len(w.letters()) != 1 {
			t.Errorf("dead letters = %v, want a", w.letters())
		}
	})
}

func TestWorkersThatStopUnderLoadLeaveNoLease(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"job"}, 3000)...)
		for _, n := range w.Nodes {
			queue := n.SDK().Queue(jobsStream, "workers")
			ctx, stop := context.WithCancel(w.ctx)
			var workers sync.WaitGroup
			for range 8 {
				workers.Go(func() {
					if err := queue.Work(ctx, func(ctx context.Context, j *sdk.Job) error {
						if j.Offset%100 == 99 {
							stop()
						}
						return ctx.Err()
					}); err != nil {
						t.Error(err)
					}
				})
			}
			workers.Wait()
			stop()
			if s := w.describe().GetShards()[0]; s.GetLeased() != 0 {
				t.Fatalf("the workers on %s left %d leases", n.ID, s.GetLeased())
			}
		}
	})
}

func TestQueueWithPlainJSON(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create(jobsStream, 1)[0], "a")
		post := func(method, fields string) (int, string) {
			return c.Any().CallJSON("QueueService/"+method, `{"stream":"n/jobs","group":"g",`+fields+`}`)
		}
		var got struct{ Deliveries []struct{ Receipt string } }
		_, body := post("Receive", `"wait":"1s"`)
		if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Deliveries) != 1 {
			t.Fatalf("Receive returned %s", body)
		}
		receipts := `"receipts":["` + got.Deliveries[0].Receipt + `"]`
		if status, body := post("Ack", receipts); status != http.StatusOK {
			t.Errorf("Ack returned %d %s", status, body)
		}
		if status, body := post("Nack", receipts); status != http.StatusBadRequest || !strings.Contains(body, "REASON_STALE_RECEIPT") {
			t.Errorf("Nack after Ack returned %d %s", status, body)
		}
	})
}
