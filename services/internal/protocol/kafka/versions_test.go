package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestListOffsetsAnswersAsWithoutTieredStorage(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.createTopic("t", 1).Shard(0), w.dial(w.Any())
		w.Archive(id, "a", "b", "c")
		w.trimShard(id, 1)
		for _, tc := range []struct {
			version, code     int16
			timestamp, offset int64
		}{{7, 35, -4, -1}, {8, 0, -4, 1}, {8, 35, -5, -1}, {9, 0, -5, -1}, {10, 35, -6, -1}, {11, 0, -6, -1}, {11, 35, -7, -1}, {11, 0, -1, 3}} {
			r := listOffsetsOf(tc.timestamp, "t")
			r.Version, r.TimeoutMillis = tc.version, 30_000
			if got := do[*kmsg.ListOffsetsResponse](c, r).Topics[0].Partitions[0]; got.ErrorCode != tc.code || got.Offset != tc.offset {
				t.Errorf("response = %+v, want %+v", got, tc)
			}
		}
	})
}

func TestDescribeGroupsReportsAMissingGroupFromVersion6(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		m := w.groupClient("g", "")
		for version, want := range map[int16]int16{5: 0, 6: kafka.CodeGroupIDNotFound} {
			r := do[*kmsg.DescribeGroupsResponse](m.client, &kmsg.DescribeGroupsRequest{Version: version, Groups: []string{"g"}})
			m.wantCode("DescribeGroups", r.Groups[0].ErrorCode, want)
		}
	})
}

func TestDescribeClusterListsAStoppedBrokerAsFenced(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		fenced := func(include bool) (text string) {
			r := &kmsg.DescribeClusterRequest{Version: 2, EndpointType: 1, IncludeFencedBrokers: include}
			for _, b := range do[*kmsg.DescribeClusterResponse](c, r).Brokers {
				text += fmt.Sprint(b.IsFenced, ";")
			}
			return text
		}
		w.Eventually("three brokers are listed", func() bool { return fenced(true) == "false;false;false;" })
		w.Nodes[2].Kill()
		w.Eventually("two brokers are listed", func() bool { return fenced(false) == "false;false;" })
		if got := fenced(true); got != "false;false;true;" {
			t.Errorf("fenced = %s, want only the third broker", got)
		}
	})
}

func TestListTransactionsMatchesWholeIDs(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.transactor("ab", false)
		w.transactor("abc", false)
		for pattern, want := range map[string]string{"": "0 2", "a.": "0 1", "b": "0 0", "(": "128 0"} {
			r := do[*kmsg.ListTransactionsResponse](w.dial(w.Any()), &kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: &pattern})
			if got := fmt.Sprint(r.ErrorCode, len(r.TransactionStates)); got != want {
				t.Errorf("pattern %q: code and count = %s, want %s", pattern, got, want)
			}
		}
	})
}

func TestAddPartitionsToTxnAddsAndVerifiesInOneRequest(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 2)
		p, r := w.transactor("id", true), &kmsg.AddPartitionsToTxnRequest{Version: 5}
		for i, partitions := range [][]int32{{0}, {1, 2}, {0, 1}, {1}} {
			r.Transactions = append(r.Transactions, kmsg.AddPartitionsToTxnRequestTransaction{
				TransactionalID: p.id, ProducerID: p.ID, ProducerEpoch: p.Epoch, VerifyOnly: i >= 2,
				Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "t", Partitions: partitions}},
			})
		}
		var got []int16
		for _, result := range do[*kmsg.AddPartitionsToTxnResponse](w.dial(w.Any()), r).Transactions {
			for _, partition := range result.Topics[0].Partitions {
				got = append(got, partition.ErrorCode)
			}
		}
		if want := "[0 55 3 0 120 120]"; fmt.Sprint(got) != want {
			t.Errorf("codes = %v, want %s", got, want)
		}
	})
}
