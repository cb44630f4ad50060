package feature_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/test/kafkasim"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// move is a simulated Kafka and a cluster of Varve.
type move struct {
	*nodetest.Cluster
	t      *testing.T
	kafka  *kafkasim.Cluster
	client *sdk.Client
	serial int

	mu       sync.Mutex
	warnings []string
}

func runMove(t *testing.T, o nodetest.Options, test func(*testing.T, *move)) {
	t.Parallel()
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("default")
		test(t, &move{Cluster: c, t: t, kafka: kafkasim.New(), client: c.SDK(sdk.Options{})})
	})
}

// on returns the same move with another cluster.
func (m *move) on(c *nodetest.Cluster) *move {
	return &move{Cluster: c, t: m.t, kafka: m.kafka, client: c.SDK(sdk.Options{}), serial: m.serial}
}

// mover returns a new one, as a new process has. Its segments hold a few batches.
func (m *move) mover(topics ...string) *migrate.Mover {
	return migrate.New(migrate.Options{
		Source: m.kafka, Target: m.client, Namespace: "default", Topics: migrate.Selection{Include: topics}, SegmentBytes: 2000,
		Warn: func(text string) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.warnings = append(m.warnings, text)
		},
	})
}

// records returns n records with different keys and values, and with the present time.
func (m *move) records(n int) (records []batch.Record) {
	for range n {
		m.serial++
		records = append(records, batch.Record{
			Key: fmt.Append(nil, "key-", m.serial), Value: fmt.Append(nil, strings.Repeat("value ", 10), m.serial), Time: time.Now().UnixMilli(),
			Headers: []batch.Header{{Key: "null"}, {Key: "empty", Value: []byte{}}},
		})
	}
	return records
}

func (m *move) produce(topic string, partition, batches int) {
	for range batches {
		m.kafka.Produce(topic, partition, kafkasim.Batch{Records: m.records(3)})
	}
}

// copyWith repeats rounds until there is no more work, and returns the status of each topic.
func (m *move) copyWith(mover *migrate.Mover) map[string]migrate.TopicStatus {
	m.t.Helper()
	for {
		topics, more, err := mover.Round(m.t.Context(), true)
		m.Must(err)
		if !more {
			return byTopic(topics)
		}
	}
}

func (m *move) copy(topics ...string) map[string]migrate.TopicStatus {
	m.t.Helper()
	return m.copyWith(m.mover(topics...))
}

func byTopic(topics []migrate.TopicStatus) map[string]migrate.TopicStatus {
	all := map[string]migrate.TopicStatus{}
	for _, t := range topics {
		all[t.Topic] = t
	}
	return all
}

func (m *move) status(deep bool) map[string]migrate.TopicStatus {
	m.t.Helper()
	topics, err := m.mover().Status(m.t.Context(), deep)
	m.Must(err)
	return byTopic(topics)
}

func (m *move) tryPromote(topics ...string) error {
	_, err := m.mover(topics...).Promote(m.t.Context(), migrate.PromoteOptions{Still: time.Second, Wait: 5 * time.Second})
	return err
}

func (m *move) promote(topics ...string) {
	m.t.Helper()
	m.Must(m.tryPromote(topics...))
}

// read returns the records of a shard.
func (m *move) read(topic string, partition int) (records []batch.Record) {
	m.t.Helper()
	for r, err := range m.client.Read(m.t.Context(), topic, sdk.InShard(uint32(partition)), sdk.FromStart()) {
		m.Must(err)
		records = append(records, batch.Record{Key: r.Key, Value: r.Value, Headers: r.Headers, Time: r.Time.UnixMilli(), Offset: int64(r.Offset)})
	}
	return records
}

// requireEqual compares a stream with its topic: records, offsets and positions.
func (m *move) requireEqual(topic string) {
	m.t.Helper()
	for partition := range m.kafka.Partitions(topic) {
		if diff := cmp.Diff(m.kafka.Records(topic, partition), m.read(topic, partition)); diff != "" {
			m.t.Fatalf("partition %d of %s differs (-Kafka +Varve):\n%s", partition, topic, diff)
		}
		start, end := m.kafka.Offsets(topic, partition)
		tail, err := m.client.CheckTail(m.t.Context(), sdk.Shard{Stream: topic, Number: uint32(partition)})
		m.Must(err)
		if int64(tail.Start) != start || int64(tail.Next) != end {
			m.t.Fatalf("shard %d of %s has offsets %d to %d, want %d to %d", partition, topic, tail.Start, tail.Next, start, end)
		}
	}
	for group, positions := range m.kafka.Positions(topic) {
		for _, want := range positions {
			if got := m.fetchOffset(group, topic, want.Partition); got.ErrorCode != 0 || got.Offset != want.Offset || *got.Metadata != want.Metadata {
				m.t.Errorf("group %q has %+v in partition %d of %s, want %+v", group, got, want.Partition, topic, want)
			}
		}
	}
}

// fetchOffset asks each broker for a position as a Kafka consumer does, and returns the coordinator's answer.
func (m *move) fetchOffset(group, topic string, partition int32) (got kmsg.OffsetFetchResponseTopicPartition) {
	m.t.Helper()
	for _, n := range m.Running() {
		conn := n.DialKafka()
		_, err := conn.Do(&kmsg.FindCoordinatorRequest{CoordinatorKey: group})
		m.Must(err)
		response, err := conn.Do(&kmsg.OffsetFetchRequest{Version: 5, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}}})
		m.Must(err)
		if got = response.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]; got.ErrorCode != kerr.NotCoordinator.Code {
			break
		}
	}
	return got
}

func (m *move) requireSoundBucket() {
	m.t.Helper()
	if faults := nodetest.Faults(m.t, m.Bucket); len(faults) > 0 {
		m.t.Fatalf("fsck finds %+v, want nothing", faults)
	}
}

func requireText(t *testing.T, what string, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Fatalf("%s = %v, want it to contain %q", what, got, want)
	}
}

func (m *move) warned(text string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.warnings, func(w string) bool { return strings.Contains(w, text) })
}
