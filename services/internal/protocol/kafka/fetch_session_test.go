package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestAFetchSessionExchangesOnlyChanges(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st, c := w.createTopic("t", 3), w.dial(w.Nodes[0])
		for shard := range uint32(3) {
			w.Append(st.Shard(shard), "a")
		}
		var id, epoch int32
		next := func(r *kmsg.FetchRequest, want ...string) {
			t.Helper()
			r.SessionID, r.SessionEpoch = id, epoch
			response := do[*kmsg.FetchResponse](c, r)
			if response.ErrorCode != 0 || response.SessionID == 0 {
				t.Fatalf("response = %+v, want a session", response)
			}
			id, epoch = response.SessionID, epoch+1
			var got []fetchAnswer
			for _, topic := range response.Topics {
				got = append(got, topic.Partitions...)
			}
			wantFetched(t, got, want...)
		}
		next(fetchOf("t", 0, 1, 1), "0:a", "", "")
		next(fetchOf("t", 1))
		w.Append(st.Shard(0), "b")
		w.Append(st.Shard(2), "c")
		small := fetchOf("t")
		small.MaxBytes = 1
		next(small, "1:c", "") // The partitions take turns.
		next(small, "1:b")
		forget := fetchOf("t", 2)
		forget.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{2}}}
		next(forget)
		for asked, want := range map[*client]int16{c: kafka.CodeInvalidFetchSessionEpoch, w.dial(w.Nodes[0]): kafka.CodeFetchSessionIDNotFound} {
			if got := do[*kmsg.FetchResponse](asked, forget).ErrorCode; got != want {
				t.Errorf("repeated request: code %d, want %d", got, want)
			}
		}
	})
}
