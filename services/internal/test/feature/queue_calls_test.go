package feature_test

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// peerCalls returns how often all brokers have served a method of QueuePeerService.
func (w *queueWorld) peerCalls(method string) (calls float64) {
	for _, n := range w.Running() {
		for series, value := range n.Scrape() {
			if strings.HasPrefix(series, "varve_rpc_seconds_count{") && strings.Contains(series, method) {
				calls += value
			}
		}
	}
	return calls
}

// useQueue takes a new ordered queue through its operations, and deletes it. Each broker leads one
// of the stream's shards, so every operation on the whole queue crosses brokers.
func (w *queueWorld) useQueue(midway func()) {
	w.T.Helper()
	w.createJobs(3)
	for shard, key := range []string{"a", "b", "c"} {
		w.put(uint32(shard), jobRecord(key, key, 0), jobRecord(key, key+"2", 0))
		w.Lead(w.Nodes[shard], w.shard(uint32(shard)))
	}
	w.configure(sdk.QueueSettings{Ordered: true})
	jobs := w.expect("a#1 b#1 c#1")
	midway()

	w.wantJobs(sdk.JobsOptions{}, "0:0 a running, 0:1 a blocked, 1:0 b running, 1:1 b blocked, 2:0 c running, 2:1 c blocked")
	for _, shard := range w.describe().GetShards() {
		if shard.GetLeased() != 1 || shard.GetBlocked() != 1 {
			w.T.Errorf("a shard is {%v}, want one leased and one blocked job", shard)
		}
	}
	for _, job := range jobs {
		blocked := job.Position()
		blocked.Offset++
		status, err := w.Cancel(w.ctx, blocked)
		w.ok(err)
		if status.State != sdk.JobCancelled {
			w.T.Errorf("job %+v is %s after its cancellation, want it cancelled", blocked, status.State)
		}
		w.ok(job.Reject(w.ctx, "no"))
	}

	w.Eventually("the dead letters are stored", func() bool { return len(w.letters()) == 3 })
	for _, letter := range w.letters() {
		if string(letter.Value) == "b" {
			w.ok(errorOf(w.Discard(w.ctx, letter.ID)))
		} else {
			w.ok(errorOf(w.Redrive(w.ctx, letter.ID)))
			w.ok(w.Ack(w.ctx, w.await(string(letter.Value)+"#1")))
		}
	}
	w.expect("")
	if left := w.letters(); len(left) > 0 {
		w.T.Errorf("the queue has the dead letters %+v, want none", left)
	}
	w.ok(w.Queue.Delete(w.ctx))
}

func TestBrokersUseTypedQueueCallsOnlyOnceTheyAreFinalized(t *testing.T) {
	run := func(name string, tune nodetest.Tune, test func(*testing.T, *queueWorld)) {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
				c.CreateNamespace("n")
				client := c.SDK(sdk.Options{})
				test(t, &queueWorld{Cluster: c, Queue: client.Queue(jobsStream, "workers"), ctx: t.Context(), client: client})
			})
		})
	}
	run("a new cluster", nil, func(t *testing.T, w *queueWorld) {
		w.useQueue(func() {})
		w.wantOnlyPeerCalls("RunQueueOperation", "CallQueueShard")
	})
	run("before the finalization", nodetest.AtBaseline, func(t *testing.T, w *queueWorld) {
		w.useQueue(func() {})
		w.wantOnlyPeerCalls("CallQueueShard", "RunQueueOperation")
	})
	run("a finalization while jobs are leased", nodetest.AtBaseline, func(t *testing.T, w *queueWorld) {
		w.useQueue(func() {
			w.wantOnlyPeerCalls("CallQueueShard", "RunQueueOperation")
			request := &varvev1.FinalizeFeatureRequest{Feature: catalog.FeatureTypedQueueCalls}
			w.ok(errorOf(w.Any().Client.Cluster.FinalizeFeature(w.ctx, request)))
		})
		if w.peerCalls("RunQueueOperation") == 0 {
			t.Error("brokers have served no RunQueueOperation after the finalization, want some")
		}
	})
}

func (w *queueWorld) wantOnlyPeerCalls(used, unused string) {
	w.T.Helper()
	if w.peerCalls(used) == 0 {
		w.T.Errorf("brokers have served no %s, want some", used)
	}
	if n := w.peerCalls(unused); n > 0 {
		w.T.Errorf("brokers have served %s %v times, want never", unused, n)
	}
}
