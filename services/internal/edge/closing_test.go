package edge_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/servicetest"
)

func hibernatesAfterAMinute(_ int, o *servicetest.Options) { o.Sleep = time.Minute }

func (c *cluster) wantHibernating(id meta.ShardID) {
	c.t.Helper()
	if row, err := c.Nodes[0].Catalog.Shard(c.t.Context(), id); err != nil || row.State != catalog.ShardHibernating {
		c.t.Fatalf("shard %s is %s (error %v), want it to hibernate", id, row.State, err)
	}
}

// followed reads a stream from its start until the read ends.
func followed(ctx context.Context, client *sdk.Client, stream string) (values []string, _ error) {
	for r, err := range client.Read(ctx, stream, sdk.FromStart(), sdk.Follow()) {
		if err != nil {
			return values, err
		}
		values = append(values, string(r.Value))
	}
	return values, nil
}

func TestClosingEndsReadersAndRefusesProducers(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, row, client := growthContext(t), c.createJobs("s", 3), c.dial(allBrokers)
		c.addJobs(row, 1)
		p := client.Producer("n/s", sdk.ProducerOptions{})
		if _, err := p.Append(ctx, sdk.Record{Value: []byte("job")}); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() {
			values, err := followed(ctx, client, "n/s")
			if err == nil && len(values) != 4 {
				err = fmt.Errorf("read %q, want 4 records", values)
			}
			ended <- err
		}()
		time.Sleep(time.Second)
		for _, broker := range []string{"a", "b"} {
			if st, err := c.dial(broker).CloseStream(ctx, "n/s"); err != nil || !st.GetClosed() {
				t.Fatalf("CloseStream through %s = %v, %v, want a closed stream", broker, st, err)
			}
		}
		if err := <-ended; err != nil {
			t.Errorf("the reader: %v", err)
		}
		_, produced := p.Append(ctx, sdk.Record{})
		_, appended := client.Append(ctx, "n/s", []sdk.Record{{}})
		for _, err := range []error{produced, appended} {
			if e, ok := errors.AsType[*sdk.Error](err); !ok || !errors.Is(err, sdk.ErrStreamClosed) || e.Retryable || e.Applied != sdk.AppliedNo {
				t.Errorf("an append after the close = %v, want a final refusal", err)
			}
		}
		if _, err := client.GrowStream(ctx, "n/s", 4, 0); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("GrowStream after the close = %v, want invalid", err)
		}
	})
}

func TestOnlyAReadThatAsksForItStopsWaitingAtAClose(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, row := growthContext(t), c.createJobs("s", 1)
		c.addJobs(row, 1)
		type result struct {
			stops bool
			page  *varvev1.ReadResponse
			err   error
		}
		results := make(chan result, 6)
		for _, n := range c.Nodes {
			streams := varvev1connect.NewStreamServiceClient(c.http(), "http://"+string(n.ID))
			for _, stops := range []bool{true, false} {
				go func() {
					page, err := streams.Read(ctx, &varvev1.ReadRequest{Stream: "n/s", Wait: durationpb.New(20 * time.Second), StopWhenClosed: stops})
					results <- result{stops, page, err}
				}()
			}
		}
		time.Sleep(time.Second)
		if _, err := c.dial("a").CloseStream(ctx, "n/s"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if len(results) != 3 {
			t.Errorf("%d reads have ended at the close, want 3", len(results))
		}
		for i := range 6 {
			if r := <-results; r.err != nil || r.stops != (i < 3) || !r.page.GetClosed() || r.page.GetTail() != 1 {
				t.Errorf("read %d = %+v, want a closed page, first for those that stop", i, r)
			}
		}
	})
}

// Each request goes to the next broker, so two of three are forwarded.
func TestWritersAndClosingSurviveRestartsAndHibernation(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, id, turn := t.Context(), c.createJobs("s", 1).Shard(0), 0
		send := func(r api.AppendRequest, values ...string) (api.AppendResult, error) {
			r.Stream, turn = api.StreamRef{Name: "n/s"}, turn+1
			if len(values) > 0 {
				r.Batch = servicetest.Batch(batch.NoProducer(), values...)
			}
			return c.edges[c.Nodes[turn%3]].api.Records.Append(ctx, access.Principal{}, r)
		}
		writer := func(epoch, seq uint64) *api.Writer { return &api.Writer{ID: "w", Epoch: epoch, Seq: seq} }
		refused := func(r api.AppendRequest, want error) {
			t.Helper()
			for range c.Nodes {
				if _, err := send(r, "refused"); err == nil || fmt.Sprintf("%#v", api.Classify(err).Details) != fmt.Sprintf("%#v", want) {
					t.Fatalf("append = %v, want %#v", err, want)
				}
			}
		}
		var lineage meta.Lineage
		for i, disturb := range []func(){
			func() {},
			func() { c.restart(c.Leader(id), time.Second); time.Sleep(20 * time.Second) },
			func() { time.Sleep(10 * time.Minute); c.wantHibernating(id) },
		} {
			seq := uint64(i)
			r := api.AppendRequest{Writer: writer(2, seq), StreamSeq: fmt.Sprint(i)}
			if got, err := send(r, fmt.Sprint(i)); err != nil || got.Duplicate || got.WriterSeq != seq || got.Next != meta.Offset(i+1) {
				t.Fatalf("append %d = %+v, %v, want it stored", i, got, err)
			}
			disturb()
			got, err := send(r, fmt.Sprint(i))
			if lineage = got.Lineage; err != nil || !got.Duplicate || got.WriterSeq != seq || got.Tail != meta.Offset(i+1) {
				t.Fatalf("retry %d = %+v, %v, want a duplicate", i, got, err)
			}
			refused(api.AppendRequest{Writer: writer(1, 0)}, &meta.WriterRefused{Reason: meta.WriterStaleEpoch, Epoch: 2, Expected: seq + 1})
			refused(api.AppendRequest{Writer: writer(2, 9)}, &meta.WriterRefused{Reason: meta.WriterGap, Epoch: 2, Expected: seq + 1})
			refused(api.AppendRequest{StreamSeq: fmt.Sprint(i)}, &meta.WriterRefused{Reason: meta.WriterStreamSeq})
		}
		last := api.AppendRequest{Writer: writer(2, 3), Close: true}
		if got, err := send(last, "3"); err != nil || !got.Closed || got.Tail != 4 {
			t.Fatalf("the last append = %+v, %v, want the shard closed at 4", got, err)
		}

		time.Sleep(10 * time.Minute)
		for _, n := range c.Nodes {
			client := c.dial(string(n.ID))
			st, statErr := client.GetStream(ctx, "n/s")
			tail, tailErr := client.CheckTail(ctx, sdk.Shard{Stream: "n/s"})
			values, readErr := followed(growthContext(t), client, "n/s")
			if err := errors.Join(statErr, tailErr, readErr); err != nil || !st.GetClosed() || !tail.Closed || !slices.Equal(values, []string{"0", "1", "2", "3"}) {
				t.Errorf("broker %s has %v, %+v and the records %q (error %v), want a closed stream of four", n.ID, st, tail, values, err)
			}
		}
		c.wantHibernating(id)
		if got, err := send(last, "3"); err != nil || !got.Duplicate || !got.Closed {
			t.Errorf("the retry of the last append = %+v, %v, want a duplicate", got, err)
		}
		refused(api.AppendRequest{}, &meta.StreamClosed{Tail: 4, Lineage: lineage})
	}, hibernatesAfterAMinute)
}

func TestAClosedTableIsReadButNotWritten(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, client := growthContext(t), c.dial(allBrokers)
		_, created := client.CreateStream(ctx, "n/t", sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: proto.Bool(true)}})
		table, err := client.Table(ctx, "n/t")
		if err := errors.Join(created, err); err != nil {
			t.Fatal(err)
		}
		_, put := table.Put(ctx, "k", []byte("v"))
		_, closed := client.CloseStream(ctx, "n/t")
		if err := errors.Join(put, closed); err != nil {
			t.Fatal(err)
		}
		if _, err := table.Put(ctx, "k", []byte("w")); !errors.Is(err, sdk.ErrStreamClosed) {
			t.Errorf("Put = %v, want the stream closed", err)
		}
		if e, err := table.Get(ctx, "k"); err != nil || string(e.Value) != "v" {
			t.Errorf("Get = %+v, %v, want the value v", e, err)
		}
	})
}

func TestClosingNeedsItsFeatureAndTheFenceToken(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, client := growthContext(t), c.dial(allBrokers)
		c.createJobs("s", 1)
		if _, err := client.CloseStream(ctx, "n/s"); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("CloseStream without the feature = %v, want invalid", err)
		}
		if err := c.Nodes[0].Catalog.FinalizeFeature(ctx, catalog.FeatureHTTP); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		streams := varvev1connect.NewStreamServiceClient(c.http(), "http://a")
		if _, err := streams.Fence(ctx, &varvev1.FenceRequest{Stream: "n/s", Token: "mine", Strict: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := client.CloseStream(ctx, "n/s"); !errors.Is(err, sdk.ErrFenceToken) {
			t.Errorf("CloseStream without the token = %v, want it fenced", err)
		}
		if _, err := client.CloseStream(ctx, "n/s", sdk.CloseOptions{FenceToken: new("mine")}); err != nil {
			t.Errorf("CloseStream with the token: %v", err)
		}
	}, func(_ int, o *servicetest.Options) { o.NoFeatures = true })
}

func TestAQueueFinishesTheJobsOfAClosedStream(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c")
		_, err := w.client.CloseStream(w.ctx, jobsStream)
		w.ok(err)
		jobs := w.expect("a#1 b#1 c#1")
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[1].Reject(w.ctx, ""), jobs[2].Ack(w.ctx)))
		time.Sleep(10 * time.Minute)
		w.wantHibernating(w.shard(0))
		redrive := api.ResolveRequest{QueueRef: api.QueueRef{Stream: api.StreamRef{Name: jobsStream}, Group: "workers"}, All: true}
		_, err = w.edges[w.Nodes[0]].api.Queues.ResolveDeadLetters(w.ctx, access.Principal{}, redrive)
		w.ok(err)
		w.ok(w.expect("b#1")[0].Ack(w.ctx))
		if jobs, err := w.Receive(w.ctx, 1, 10*time.Second); err != nil || len(jobs) > 0 {
			t.Errorf("a receive at the end = %v, %v, want neither a job nor an error", jobs, err)
		}
	}, hibernatesAfterAMinute)
}

func TestAGroupCommitsTheEndOfAClosedStreamAndStays(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 2), 10)
		client := c.dial(allBrokers)
		workers := []*worker{startWorker(t, client, "n/jobs", sdk.GroupOptions{}, taking(time.Second))}
		time.Sleep(5 * time.Second)
		if _, err := client.CloseStream(t.Context(), "n/jobs"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		workers = append(workers, startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil))
		time.Sleep(time.Minute)
		wantHandled(t, 20, workers...)
		if g, lag := describeGroup(t, client); len(g.GetMembers()) != 2 || lag != 0 {
			t.Errorf("the group has %d members and a lag of %d, want 2 and 0", len(g.GetMembers()), lag)
		}
		for i, w := range workers {
			w.with(func() {
				if len(w.owned) != 1 || len(w.errs)+len(w.problems) > 0 {
					t.Errorf("worker %d has %d shards and the errors %v, %v, want 1 and none", i, len(w.owned), w.errs, w.problems)
				}
			})
		}
	})
}

func TestCompactionGoesOnInAClosedStreamAndKeepsItClosed(t *testing.T) {
	withCompacted(t, servicetest.Options{Sleep: 10 * time.Second, Purge: time.Minute}, func(t *testing.T, c compacted) {
		c.set("a/b", "a=1", "x=1", "a=2", "x")
		_, err := c.sdk.CloseStream(t.Context(), "a/b")
		c.must(err)
		time.Sleep(70 * time.Minute)
		// The last record is gone, so the reader must cross a gap to reach the end.
		c.same("a reader that follows", c.offsets("a/b", sdk.Follow()), 2)
		if _, err := c.sdk.Append(t.Context(), "a/b", []sdk.Record{{Key: []byte("a")}}); !errors.Is(err, sdk.ErrStreamClosed) {
			t.Errorf("an append after the compaction = %v, want the stream closed", err)
		}
	})
}
