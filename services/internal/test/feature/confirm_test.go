package feature_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// wantQuestion checks that a request was refused for want of a confirmation, and that it names the loss.
func wantQuestion(t testing.TB, err error, loss string) {
	t.Helper()
	detail := nodetest.Refused(t, err, varvev1.Reason_REASON_CONFIRMATION_REQUIRED)
	if !strings.Contains(detail.GetMessage(), loss) {
		t.Errorf("the question is %q, want it to say %q", detail.GetMessage(), loss)
	}
}

func retainFor(age time.Duration) *sdk.StreamSettings {
	return &sdk.StreamSettings{RetentionAge: durationpb.New(age)}
}

func updateWith(c *nodetest.Cluster, stream string, settings *sdk.StreamSettings) error {
	return errorOf(c.Any().Client.Catalog.UpdateStream(c.Context(), &varvev1.UpdateStreamRequest{Stream: stream, Settings: settings}))
}

func updateDefaults(c *nodetest.Cluster, namespace string, settings *sdk.StreamSettings) error {
	request := &varvev1.UpdateNamespaceRequest{Namespace: namespace, Settings: &sdk.NamespaceSettings{Streams: settings}}
	return errorOf(c.Any().Client.Catalog.UpdateNamespace(c.Context(), request))
}

func TestRetentionThatDeletesNowAsks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("n/s", 2)
		c.Fill(ids, 5)
		c.Advance(10 * time.Minute)
		c.Fill(ids, 2)

		wantQuestion(t, updateWith(c, "n/s", retainFor(6*time.Minute)), "deletes 10 records of stream n/s")
		wantQuestion(t, updateWith(c, "n/s", &sdk.StreamSettings{RetentionRecords: new(uint64(4))}), "deletes 6 records")
		if st, err := c.Any().SDK().GetStream(c.Context(), "n/s"); err != nil || st.GetEffective().GetRetentionAge() != nil {
			t.Fatalf("after the refusals the stream is %v (error %v), want no retention", st, err)
		}
		c.Must(updateWith(c, "n/s", retainFor(time.Hour)))

		// 0 means the namespace's retention, which is shorter.
		c.Must(updateDefaults(c, "n", retainFor(6*time.Minute)))
		_, err := c.Any().SDK().UpdateStream(c.Context(), "n/s", retainFor(0), 0, 0)
		if !errors.Is(err, sdk.ErrUnconfirmed) {
			t.Fatalf("a retention of 0 fails with %v, want ErrUnconfirmed", err)
		}
		c.Must(errorOf(c.Any().SDK().UpdateStream(sdk.Confirmed(c.Context()), "n/s", retainFor(0), 0, 0)))
	})
}

func TestRetentionBySizeAndCompactionLagAsk(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		for range 6 {
			c.Append(id, strings.Repeat("x", 500<<10))
		}
		wantQuestion(t, updateWith(c, "n/s", &sdk.StreamSettings{RetentionBytes: new(uint64(1 << 20))}), "deletes about 4 records")
		c.Must(updateWith(c, "n/s", &sdk.StreamSettings{RetentionBytes: new(uint64(1 << 30))}))

		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/c", Settings: &sdk.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Hour)}})
		c.Must(errorOf(c.Any().SDK().Append(c.Context(), "n/c", []sdk.Record{{Key: []byte("k")}, {Key: []byte("k")}})))
		c.Advance(2 * time.Minute)
		wantQuestion(t, updateWith(c, "n/c", &sdk.StreamSettings{CompactionLag: durationpb.New(time.Minute)}), "compaction remove up to 2 records")
		c.Must(updateWith(c, "n/c", &sdk.StreamSettings{CompactionLag: durationpb.New(30 * time.Minute)}))
	})
}

func TestRetentionOfNamespaceCountsTheStreamsThatInheritIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=2m"}}, func(t *testing.T, c *nodetest.Cluster) {
		ids := []meta.ShardID{c.Create("n/a", 1)[0], c.Create("n/b", 1)[0], c.Create("n/own", 1)[0]}
		c.Create("n/empty", 1)
		c.Must(updateWith(c, "n/own", retainFor(1000*time.Hour)))
		c.Fill(ids, 3)
		c.AwaitHibernation(ids...)

		wantQuestion(t, updateDefaults(c, "n", retainFor(time.Minute)), "deletes 6 records of n/a and 1 other stream")
		if !c.Hibernates(ids[0]) {
			t.Error("the count has woken a shard")
		}
		c.Must(errorOf(c.Any().SDK().UpdateNamespace(sdk.Confirmed(c.Context()), "n", &sdk.NamespaceSettings{Streams: retainFor(time.Minute)}, 0)))
	})
}

func TestAlterConfigsShortensOnlyTheRetentionThatItNames(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/t", 1)[0]
		c.Must(updateDefaults(c, "default", retainFor(time.Hour)))
		alter := func(name, value string, want time.Duration) {
			t.Helper()
			response, err := c.Any().DialKafka().Do(&kmsg.AlterConfigsRequest{Version: 1, Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
			}}})
			c.Must(err)
			st, err := c.Any().SDK().GetStream(c.Context(), "t")
			c.Must(err)
			code, got := response.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode, st.GetEffective().GetRetentionAge().AsDuration()
			if code != 0 || got != want {
				t.Fatalf("after %s=%s the code is %d and the retention %v, want 0 and %v", name, value, code, got, want)
			}
		}
		alter("retention.ms", "7200000", 2*time.Hour)
		alter("max.message.bytes", "5000", 2*time.Hour)
		alter("retention.ms", "-1", 0)
		alter("max.message.bytes", "6000", 0)
		alter("cleanup.policy", "", 0)
		alter("max.message.bytes", "7000", 0)

		c.Append(id, "old")
		c.Advance(2 * time.Minute)
		alter("retention.ms", "60000", time.Minute)
		alter("max.message.bytes", "8000", time.Hour) // The default is longer, so it returns as in Kafka.
	})
}

func TestTrimOfUnfinishedJobsAsks(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.add(0, "a")
		w.ok(w.expect("a#1")[0].Ack(w.ctx))
		w.add(0, "b", "c", "d")
		for _, n := range w.Nodes {
			w.ok(errorOf(n.Client.Streams.Trim(w.ctx, &varvev1.TrimRequest{Stream: jobsStream, Before: 1})))
			_, err := n.Client.Streams.Trim(w.ctx, &varvev1.TrimRequest{Stream: jobsStream, Before: 3})
			wantQuestion(t, err, "deletes 2 unfinished jobs of queue workers")
		}
		for _, n := range w.Nodes {
			w.ok(errorOf(n.Client.Streams.Trim(w.ctx, &varvev1.TrimRequest{Stream: jobsStream, Before: 3, Confirm: true})))
		}
		w.expect("d#1")

		// No worker has brought the queue to the added shard.
		w.Append(w.Grow(jobsStream, 2)[1], "e")
		_, err := w.Any().Client.Streams.Trim(w.ctx, &varvev1.TrimRequest{Stream: jobsStream, Shard: 1, Before: 1})
		wantQuestion(t, err, "deletes 1 unfinished job of queue workers")
	})
}

func TestKafkaDoesNotDeleteUnfinishedJobs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/t", 1)[0]
		c.Must(errorOf(c.Any().SDK().Queue("t", "workers").Configure(c.Context(), sdk.QueueSettings{})))
		c.Append(id, "job")
		response, err := c.Any().DialKafka().Do(&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}},
		}}})
		c.Must(err)
		if code := response.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode; code != kafka.CodePolicyViolation {
			t.Errorf("DeleteRecords answers with code %d, want POLICY_VIOLATION", code)
		}
		c.Holds(id, "job")
	})
}

func TestTrimOfUncopiedRecordsAsks(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "copied")
		w.wantCopies("copied")
		resume := w.stall()
		w.Append(id, "one", "two")
		_, err := w.Any().Client.Streams.Trim(w.Context(), &varvev1.TrimRequest{Stream: "n/chat/a", Before: 3})
		wantQuestion(t, err, "deletes 2 records that feed n/all has not copied")
		resume()
		w.wantCopies("copied", "one", "two")
		w.Must(errorOf(w.Any().Client.Streams.Trim(w.Context(), &varvev1.TrimRequest{Stream: "n/chat/a", Before: 3})))
	})
}

func TestPrefixEndsInSlashOrStar(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for _, name := range []string{"n/users/1/chat", "n/users/10/chat", "n/users/2/chat"} {
			c.Create(name, 1)
		}
		for _, step := range []struct {
			prefix string
			err    error
			left   int
		}{{"n/users/1", sdk.ErrInvalid, 3}, {"n/*", sdk.ErrInvalid, 3}, {"n/users/1/", nil, 2}, {"n/users/1*", nil, 1}} {
			_, err := c.Any().SDK().DeleteStreams(c.Context(), step.prefix, sdk.DeleteStreamsOptions{Purge: true})
			if left := streamNames(c); !errors.Is(err, step.err) || len(left) != step.left {
				t.Errorf("the purge of %s fails with %v and leaves %q, want %v and %d streams", step.prefix, err, left, step.err, step.left)
			}
		}
	})
}
