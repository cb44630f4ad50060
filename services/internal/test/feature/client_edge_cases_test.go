package feature_test

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestClosingAClientEndsAtItsDeadlineAndReportsTheLoss(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		client := c.SDK(sdk.Options{})
		producer := client.Producer("n/s")
		c.Must(producer.AppendAsync(t.Context(), sdk.Record{Value: []byte("stored")}, nil))
		c.Must(producer.Flush(t.Context()))
		c.Kill()
		c.Must(producer.AppendAsync(t.Context(), sdk.Record{Value: []byte("queued")}, nil))
		began := time.Now()
		if err := client.Close(); err == nil {
			t.Error("Close returns nil, want an error for the dropped record")
		}
		if took := time.Since(began); took < 9*time.Second || took > 11*time.Second {
			t.Errorf("Close took %s, want its default deadline of 10s", took)
		}
	})
}

func TestAKafkaFetchOfAnAddedPartitionDoesNotWaitForOlderRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Append(c.Create(sharedStream, 1)[0], "older, and never read")
		c.Append(c.Grow(sharedStream, 2)[1], "newer")
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition = 1
		partition.PartitionMaxBytes = 1 << 20
		request := kmsg.NewPtrFetchRequest()
		request.Version = 11
		request.Topics = []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		got := askKafka[*kmsg.FetchResponse](w, c.Any().DialKafka(), request).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
			t.Errorf("the fetch has code %d and %d bytes, want the record of the added partition", got.ErrorCode, len(got.RecordBatches))
		}
	})
}

// The tutorial's workers answer in this way.
func TestAnAnswerToTheIncarnationOfAPurgedSourceCreatesNoStream(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		ctx, client := w.Context(), w.SDK(sdk.Options{})
		w.Must(errorOf(client.UpdateNamespace(ctx, "n", &sdk.NamespaceSettings{CreateOnAppend: new(true)}, 0)))
		id := w.source("ada", "question")
		w.wantCopies("question")
		jobs, err := client.Queue(feedStream, "workers").Receive(ctx, 1, time.Minute)
		w.Must(err)
		source, _ := jobs[0].Source()
		w.Must(errorOf(client.PurgeStream(ctx, source.Stream, 0)))

		options := sdk.AppendOptions{Idempotent: true, Incarnation: source.Incarnation}
		_, err = client.Append(ctx, source.Stream, []sdk.Record{{Value: []byte("answer")}}, options)
		if !errors.Is(err, sdk.ErrStreamDeleted) {
			t.Errorf("the answer fails with %v, want ErrStreamDeleted", err)
		}
		if isListed(w.Cluster, id) {
			t.Error("the answer has created the purged stream again")
		}
	})
}
