package server_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestProduceRefusesARetryOfAnEvictedProducer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/s", Settings: &varvev1.StreamSettings{ProducersMax: new(uint64(2))}})[0]
		first, second, idle := keyedRequest(c, 1, 1), keyedRequest(c, 1, 1), keyedRequest(c, 1, 1)
		send := func(r *varvev1.ProduceRequest) string {
			time.Sleep(time.Second) // Simulated requests take no time.
			return mustProduce(c, r).GetProducer()
		}
		second.Producer = send(first)
		idle.Producer = send(second)
		received := time.Now()
		evict := func() {
			for range 3 {
				send(keyedRequest(c, 1, 1))
			}
		}
		refused := func(r *varvev1.ProduceRequest) {
			t.Helper()
			for _, n := range c.Nodes {
				_, err := n.Client.Whole.Produce(t.Context(), r)
				wantFailure(t, err, varvev1.Reason_REASON_UNKNOWN_PRODUCER, varvev1.Applied_APPLIED_UNKNOWN)
			}
		}
		evict()
		refused(first)
		refused(second)
		refused(idle) // Without its idle time, it looks like a retry.

		idle.Idle = durationpb.New(time.Since(received))
		send(idle)
		send(idle)
		evict()
		c.Leader(id).Restart(time.Second)
		c.Settle()
		c.Append(id, "after the restart")
		refused(idle)
		if n, _ := fetchAll(c, fetchFrom("")); n != 10 {
			t.Errorf("the stream has %d records, want 10", n)
		}
	})
}

func TestALateRepeatWithoutAnIdleTimeIsNotStoredTwice(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/s", Settings: &varvev1.StreamSettings{ProducersMax: new(uint64(2))}})
		repeated := keyedRequest(c, 1, 1)
		mustProduce(c, repeated)
		for range 4 {
			time.Sleep(time.Second)
			mustProduce(c, keyedRequest(c, 1, 1))
		}
		c.Advance(11 * time.Minute)
		_, err := c.Any().Client.Whole.Produce(t.Context(), repeated)
		wantFailure(t, err, varvev1.Reason_REASON_UNKNOWN_PRODUCER, varvev1.Applied_APPLIED_UNKNOWN)
	})
}
