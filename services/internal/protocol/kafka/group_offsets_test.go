package kafka_test

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// addGroupRecords appends n records to the first partition of a topic.
func (w *world) addGroupRecords(topic string, n int) {
	w.t.Helper()
	var codec batch.Codec
	data, err := codec.Encode(make([]batch.Record, n), batch.None, batch.NoProducer())
	if err == nil {
		_, err = w.Any().API.Records.Append(w.t.Context(), w.root, recordapi.AppendRequest{Stream: api.StreamRef{Name: topic}, Shard: new(uint32(0)), Batch: data})
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestPositionsAgreeBetweenKafkaAndNativeClients(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		w.createTopic("t", 2)
		w.addGroupRecords("t", 5)
		ctx, service, m := t.Context(), w.Nodes[0].API, w.groupClient("g", "")
		stream, ref := api.StreamRef{Name: "t"}, groupapi.GroupRef{Group: "g"}
		wantNative := func(offset meta.Offset, lag uint64) {
			t.Helper()
			g, err := service.Consumers.Describe(ctx, w.root, ref)
			if err != nil || len(g.Shards) != 2 || g.Shards[0].Offset == nil || *g.Shards[0].Offset != offset || g.Shards[0].Lag != lag {
				t.Fatalf("native description = %+v, %v, want position %d and lag %d", g, err, offset, lag)
			}
		}
		reset := func(offset meta.Offset) error {
			_, err := service.Groups.CommitPositions(ctx, w.root, groupapi.CommitRequest{Stream: stream, Group: "g", Rewind: true, Commits: []groupapi.Commit{{Offset: &offset}}})
			return err
		}
		m.beginJoin(m.joinRequest(9, "t", "missing", "not valid"))
		m.sync(m.endJoin().Members, func(int32) []byte { return groupAssignment("t", 1) })
		m.wantPosition("t", 0, -1)
		for _, offset := range []int64{4, 2, 8} {
			m.commit("t", 0, offset)
			m.wantPosition("t", 0, offset)
			wantNative(meta.Offset(min(offset, 5)), uint64(5-min(offset, 5)))
		}
		w.addGroupRecords("t", 5)
		wantNative(8, 2)
		g, err := service.Consumers.Describe(ctx, w.root, ref)
		if err != nil || len(g.Members) != 1 || g.Members[0].ID != m.id || len(g.Members[0].Assigned) != 1 || g.Members[0].Assigned[0].Shard != 1 {
			t.Errorf("native description = %+v, %v, want the member with shard 1", g, err)
		}
		if err := reset(1); err == nil || api.Classify(err).Class != api.ClassGroupInUse {
			t.Errorf("a reset beside a member = %v, want a refusal", err)
		}

		m.leave()
		if err := reset(1); err != nil {
			t.Fatal(err)
		}
		m.wantPosition("t", 0, 1)
		m.commit("t", 0, 3)
		member := groupapi.MemberRef{GroupRef: groupapi.GroupRef{Group: "g", Streams: []string{"t"}}, Member: "native"}
		joined, err := service.Consumers.Join(ctx, w.root, groupapi.JoinRequest{MemberRef: member})
		if err != nil {
			t.Fatal(err)
		}
		wantNative(3, 7)
		if _, err := service.Consumers.Commit(ctx, w.root, groupapi.MemberCommitRequest{
			Group: "g", Member: "native", Stream: stream, Commits: []groupapi.MemberCommit{{Generation: joined.Assigned[0].Generation, Offset: new(meta.Offset(9))}},
		}); err != nil {
			t.Fatal(err)
		}
		m.wantPositions("t/0=9")
		m.wantCommit(m.commitRequest("t", 0, 0), kafka.CodeUnknownMemberID)
		both := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1}}}}
		if d := m.describe(); d.State != "Stable" || d.ProtocolType != "consumer" || len(d.Members) != 1 || !bytes.Equal(d.Members[0].MemberAssignment, both.AppendTo(nil)) {
			t.Errorf("description of the native group = %+v, want a consumer with both partitions", d)
		}
	})
}

func TestEachPartitionOfACommitGetsItsOwnCode(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 4)
		m := w.groupClient("g", "")
		m.id, m.generation = "m", 1
		r := m.commitRequest("t", 0, 1)
		m.wantCommit(r, kafka.CodeIllegalGeneration)
		r.Version = 9
		m.wantCommit(r, kafka.CodeGroupIDNotFound)
		m.id, m.generation = "", -1
		m.commit("t", 3, 1)

		r = m.commitRequest("t", 0, 1)
		r.Version = 2
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: 0, Offset: 2}, {Partition: 1, Metadata: new(strings.Repeat("m", 4097))}, {Partition: 2, Offset: 1<<63 - 1, Metadata: new("\xff")},
			{Partition: 3, Offset: -1}, {Partition: 4}, {Partition: -1},
		}...)
		for _, topic := range []string{"missing", "a/b"} {
			r.Topics = append(r.Topics, m.commitRequest(topic, 0, 1).Topics...)
		}
		var got []int16
		for _, topic := range do[*kmsg.OffsetCommitResponse](m.client, r).Topics {
			for _, p := range topic.Partitions {
				got = append(got, p.ErrorCode)
			}
		}
		const unknown = kafka.CodeUnknownTopicOrPartition
		if want := []int16{0, 0, kafka.CodeOffsetMetadataTooLarge, 0, 0, unknown, unknown, unknown, unknown}; !slices.Equal(got, want) {
			t.Errorf("codes = %v, want %v", got, want)
		}
		m.wantPositions("t/0=2 t/2=9223372036854775807")
		m.wantPosition("missing", 0, -1)
		m.wantPosition("t", 4, -1)
		if p := m.position("t", 0); p.LeaderEpoch != -1 || *p.Metadata != "" {
			t.Errorf("a commit of version 2 has %+v, want no epoch and empty metadata", p)
		}
		for want, topics := range [][]kmsg.OffsetFetchRequestTopic{{}, nil} {
			if r := do[*kmsg.OffsetFetchResponse](m.client, &kmsg.OffsetFetchRequest{Version: 5, Group: "g", Topics: topics}); len(r.Topics) != want {
				t.Errorf("OffsetFetch of the topics %#v returns %d, want %d", topics, len(r.Topics), want)
			}
		}
	})
}

func TestAQueueRefusesCommits(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		topic := w.createTopic("t", 1)
		queue := broker.Commit{Group: "g", Queue: entry.QueueSettings{LeaseMillis: 1000, MaxAttempts: 1, MaxUnfinished: 1}}
		if _, err := w.Nodes[0].Broker.Commit(t.Context(), topic.Shard(0), queue); err != nil {
			t.Fatal(err)
		}
		m := w.groupClient("g", "")
		m.wantCommit(m.commitRequest("t", 0, 1), kafka.CodeInvalidGroupID)
	})
}

func TestOffsetsAreDeletedOnlyWhereNoMemberReads(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("read", 1)
		w.createTopic("former", 1)
		m := w.groupClient("g", "")
		r := &kmsg.OffsetDeleteRequest{Group: "g"}
		for _, topic := range []string{"read", "former", "missing"} {
			r.Topics = append(r.Topics, kmsg.OffsetDeleteRequestTopic{Topic: topic, Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)})
		}
		m.wantCode("OffsetDelete of no group", do[*kmsg.OffsetDeleteResponse](m.client, r).ErrorCode, kafka.CodeGroupIDNotFound)
		formGroup("read", m)
		m.commit("read", 0, 1)
		m.commit("former", 0, 2)
		topics := do[*kmsg.OffsetDeleteResponse](m.client, r).Topics
		for i, want := range []int16{kafka.CodeGroupSubscribedToTopic, kafka.CodeNone, kafka.CodeUnknownTopicOrPartition} {
			m.wantCode("OffsetDelete in "+topics[i].Topic, topics[i].Partitions[0].ErrorCode, want)
		}
		m.wantPositions("read/0=1")
		m.leave()
		m.wantDelete(kafka.CodeNone)
		m.wantPosition("read", 0, -1)
		m.commit("read", 0, 0)
		m.wantPositions("read/0=0")
	})
}

// Rows: G6
func TestARecreatedTopicHasNoCommittedOffsets(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		w.createTopic("t", 2)
		m := w.groupClient("g", "")
		formGroup("t", m)
		elsewhere := m.coordinator.Others()[0].API
		recreate := func() {
			t.Helper()
			if _, err := elsewhere.Streams.Delete(t.Context(), w.root, streamapi.DeleteStreamRequest{Stream: api.StreamRef{Name: "t"}}); err != nil {
				t.Fatal(err)
			}
			if _, err := elsewhere.Streams.Create(t.Context(), w.root, streamapi.CreateStreamRequest{Name: "t", Shards: 2}); err != nil {
				t.Fatal(err)
			}
		}
		m.commit("t", 0, 5)
		recreate()
		m.wantPosition("t", 0, -1)
		m.wantPositions("")
		m.commit("t", 0, 6)
		recreate()
		m.commit("t", 1, 1)
		m.wantPositions("t/1=1")
	})
}

// Rows: G5
func TestReadingAndRepeatingPositionsWakesNoShard(t *testing.T) {
	bubble(t, settings{brokers: 3, flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, w *world) {
		topic := w.createTopic("t", 2)
		w.addGroupRecords("t", 2)
		m := w.groupClient("g", "")
		m.commit("t", 0, 9)
		log, err := w.Nodes[0].Catalog.Stream(t.Context(), meta.InternalStream("groups"))
		if err != nil {
			t.Fatal(err)
		}
		wantAsleep := func(streams ...catalog.StreamRow) {
			t.Helper()
			for _, s := range streams {
				for shard := range s.Shards {
					if row, err := w.Nodes[0].Catalog.Shard(t.Context(), s.Shard(shard)); err != nil || row.State != catalog.ShardHibernating && row.State != catalog.ShardCreated {
						t.Fatalf("shard %s is %v (error %v), want it without replicas", s.Shard(shard), row.State, err)
					}
				}
			}
		}
		for _, s := range []catalog.StreamRow{topic.StreamRow, log} {
			for shard := range s.Shards {
				if w.rowOfShard(s.Shard(shard)).State != catalog.ShardCreated {
					w.awaitHibernation(s.Shard(shard))
				}
			}
		}
		wantAsleep(topic.StreamRow, log)
		m.reconnect()
		m.wantPosition("t", 1, -1)
		m.wantPositions("t/0=9")
		m.wantState("Empty", 0)
		if got := m.listGroups(); !slices.Equal(got, []string{"g"}) {
			t.Errorf("groups = %v, want g once", got)
		}
		wantAsleep(topic.StreamRow, log)
		m.commit("t", 0, 9)
		wantAsleep(topic.StreamRow)
	})
}

// heldCommits lets a test hold the next commit that a coordinator sends to another broker.
type heldCommits struct {
	facade.Peers
	hold *atomic.Pointer[func(send func() error) error]
}

func (p heldCommits) Forwarder(to api.Hop) facade.Forwarder {
	return heldCommitForwarder{p.Peers.Forwarder(to), p}
}

type heldCommitForwarder struct {
	facade.Forwarder
	peers heldCommits
}

func (f heldCommitForwarder) CallGroupShard(ctx context.Context, c groupapi.GroupShardCall) (groupapi.StoredPosition, error) {
	if hold := f.peers.hold.Swap(nil); hold != nil {
		return groupapi.StoredPosition{}, (*hold)(func() error {
			_, err := f.Forwarder.CallGroupShard(context.WithoutCancel(ctx), c)
			return err
		})
	}
	return f.Forwarder.CallGroupShard(ctx, c)
}

// withHeldCommits runs a test with a member whose partition is led by another broker than its coordinator.
func withHeldCommits(t *testing.T, f func(t *testing.T, m *groupClient, holdNext func(func(send func() error) error))) {
	var hold atomic.Pointer[func(send func() error) error]
	bubble(t, settings{brokers: 3, api: func(o *node.APIOptions) { o.Peers = heldCommits{o.Peers, &hold} }}, func(t *testing.T, w *world) {
		topic, m := w.createTopic("t", 1), w.groupClient("g", "")
		formGroup("t", m)
		m.commit("t", 0, 1)
		w.Lead(w.Nodes[slices.IndexFunc(w.Nodes, func(n *nodetest.Node) bool { return n != m.coordinator })], topic.Shard(0))
		f(t, m, func(h func(func() error) error) { hold.Store(&h) })
	})
}

// Rows: G3
func TestACommitThatTimedOutDoesNotUndoALaterOne(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		late := make(chan func() error, 1)
		holdNext(func(send func() error) error {
			late <- send
			return context.DeadlineExceeded
		})
		m.wantCommit(m.commitRequest("t", 0, 10), kafka.CodeRequestTimedOut)
		m.commit("t", 0, 20)
		if err := (<-late)(); err == nil || api.Classify(err).Class != api.ClassConflict {
			t.Errorf("the late commit ends with %v, want a conflict", err)
		}
		m.wantPosition("t", 0, 20)
	})
}

func TestACommitWhoseAnswerWasLostIsRepeated(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		const retries = `varve_shard_call_retries_total{caller="group"}`
		m.w.Settle()
		before := m.coordinator.Scrape()[retries]
		holdNext(func(send func() error) error { return cmp.Or(send(), meta.ErrUnknown) })
		m.commit("t", 0, 10)
		m.wantPosition("t", 0, 10)
		if got := m.coordinator.Scrape()[retries] - before; got != 1 {
			t.Errorf("%v retries were counted, want 1", got)
		}
	})
}

// Rows: G3, G4
func TestTheNextOwnerReadsACommitThatWasUnderWay(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		release := make(chan struct{})
		holdNext(func(send func() error) error {
			<-release
			return send()
		})
		m.send(m.commitRequest("t", 0, 10))
		synctest.Wait()
		next := m.w.groupClient("g", "")
		next.id = m.id
		next.leave()
		formGroup("t", next)
		next.send(next.positionRequest("t", 0))
		m.w.Settle()
		close(release)
		m.wantCode("the held commit", receive[*kmsg.OffsetCommitResponse](m.client).Topics[0].Partitions[0].ErrorCode, kafka.CodeNone)
		if p := receive[*kmsg.OffsetFetchResponse](next.client).Topics[0].Partitions[0]; p.Offset != 10 {
			t.Errorf("the next owner starts at %d, want 10", p.Offset)
		}
	})
}

// Rows: G4
func TestAPartitionThatCannotBeReadIsAnErrorAndNotAMissingPosition(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		holdNext(func(func() error) error { return context.DeadlineExceeded })
		r := m.positionRequest("t", 0)
		r.Version = 1 // It has no code for the whole response.
		m.wantCode("OffsetFetch", do[*kmsg.OffsetFetchResponse](m.client, r).Topics[0].Partitions[0].ErrorCode, kafka.CodeCoordinatorLoadInProgress)
		holdNext(func(func() error) error { return meta.Errorf(meta.ErrNotFound, "no such object") })
		m.wantCode("OffsetFetch without the shard's state", m.position("t", 0).ErrorCode, kafka.CodeCoordinatorLoadInProgress)
		holdNext(func(func() error) error { return meta.ErrUnavailable })
		m.wantPosition("t", 0, 1) // The coordinator tries again.
	})
}
