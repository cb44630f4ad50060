package kafka_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestAClosedTopicRefusesNewBatchesAndIsStillConsumed(t *testing.T) {
	bubble(t, hibernating(), func(t *testing.T, w *world) {
		n, st := w.Nodes[0], w.createTopic("t", 1)
		c := w.dial(n)
		c.produceOne(produceAs(7, 0, 0, "a b"), producedAt(0))
		c.send(fetchWaiting(fetchOf("t", 2)))
		if _, err := n.API.Records.CloseStream(t.Context(), w.root, recordapi.CloseStreamRequest{Stream: api.StreamRef{Name: st.Name.String()}}); err != nil {
			t.Fatal(err)
		}
		if c.answered() {
			t.Error("the close has ended a fetch at the tail, want it to wait as on an idle topic")
		}
		wantFetched(t, c.fetched(), "")

		for _, asleep := range []bool{false, true} {
			if asleep {
				w.awaitHibernation(st.Shard(0))
			}
			c = w.dial(n)
			wantFetched(t, c.fetch(fetchOf("t", 0)), "0:a 1:b")
			c.produceOne(produceAs(7, 0, 0, "a b"), producedAt(0))
			c.produceOne(produceAs(7, 0, 2, "c"), produceFailed(kafka.CodePolicyViolation))
			c.produceOne(produceAs(7, 1, 0, "c"), produceFailed(kafka.CodePolicyViolation))
			c.send(produceAcks(1, produceTo("t", producePlain("c"))))
			c.wantProduced(produceFailed(kafka.CodePolicyViolation))
		}
		member := w.groupClient("g", "")
		formGroup("t", member)
		member.commit("t", 0, 2)
		member.wantPosition("t", 0, 2)
		w.wantStoredValues(st.Shard(0), "a b")
	})
}
