package kafka_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func joinT() beatRequest { return beatRequest{SubscribedTopicNames: []string{"t"}} }

// joinOwning joins as a cooperative member that keeps some partitions of topic t.
func (m *groupClient) joinOwning(owned ...int32) *kmsg.JoinGroupResponse {
	m.t.Helper()
	r := m.joinRequest(3, "t")
	r.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{
		Version: 1, Topics: []string{"t"}, UserData: []byte("data"),
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "t", Partitions: owned}},
	}).AppendTo(nil)
	if m.instance != nil {
		r.Version = 9
	}
	m.send(r)
	return m.endJoin()
}

func (m *groupClient) wantShare(want ...int32) {
	m.t.Helper()
	var a kmsg.ConsumerMemberAssignment
	m.w.Must(a.ReadFrom(m.sync(nil, nil)))
	var got []int32
	for _, t := range a.Topics {
		got = append(got, t.Partitions...)
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("the classic member has %v, want %v", got, want)
	}
}

// Rows: G1
func TestAGroupChangesItsProtocolWhileMembersRun(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 2)
		old, next := w.groupClient("g", ""), w.newMember("n", "")
		restart := func() {
			w.Nodes[0].Kill()
			w.Nodes[0].Start()
			old.reconnect()
			next.reconnect()
		}
		joined := old.joinOwning(0, 1)
		next.beat(joinT(), kafka.CodeCoordinatorLoadInProgress)
		old.sync(joined.Members, func(int32) []byte { return groupAssignment("t", 0) })
		next.wantAssigned(joinT(), "") // The classic member is still releasing partition 1.
		restart()
		old.commit("t", 1, 5)
		old.wantCode("Heartbeat", old.heartbeat(), kafka.CodeRebalanceInProgress)
		old.joinOwning(0, 1)
		old.wantShare(0)
		next.wantAssigned(beatRequest{}, "")
		late := *old
		old.joinOwning(0)
		next.wantAssigned(beatRequest{}, "[1]")
		late.wantCommit(late.commitRequest("t", 1, 1), kafka.CodeIllegalGeneration)
		old.wantCode("Heartbeat", old.heartbeat(), 0)

		next.generation = -1
		next.beat(beatRequest{}, 0)
		old.wantCode("Heartbeat", old.heartbeat(), kafka.CodeRebalanceInProgress)
		restart()
		old.commit("t", 0, 7)
		if leader := old.joinOwning(0).LeaderID; leader != old.id {
			t.Errorf("the leader is %q, want the last classic member", leader)
		}
		old.wantPositions("t/0=7 t/1=5")
	})
}

func TestAStaticMemberKeepsItsPartitionsInTheOtherProtocol(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 2)
		a, b, next := w.groupClient("g", ""), w.groupClient("g", ""), w.newMember("n", "")
		a.instance, next.instance = new("i"), new("i")
		formGroup("t", a, b)
		next.wantAssigned(joinT(), "[0]")
		a.wantCode("Heartbeat", a.heartbeat(), kafka.CodeFencedInstanceID)
		b.wantCode("Heartbeat", b.heartbeat(), 0)
		next.generation, a.id = -2, ""
		next.beat(beatRequest{}, 0)
		a.joinOwning()
		a.wantShare(0)
	})
}

func TestTheSuccessorOfAStaticClassicMemberHasNothingToRelease(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 2)
		old, next, other := w.groupClient("g", ""), w.newMember("n", ""), w.newMember("o", "")
		old.instance, next.instance = new("i"), new("i")
		old.sync(old.joinOwning(0, 1).Members, func(int32) []byte { return groupAssignment("t", 0) })
		other.wantAssigned(joinT(), "")
		next.wantAssigned(joinT(), "[0]")
		other.wantAssigned(beatRequest{}, "[1]")
	})
}

func TestMembersThatCannotShareAGroupAreRefused(t *testing.T) {
	bubble(t, settings{tokens: true}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		token := w.token("read,consume:default")
		old, next := w.groupClient("g", token), w.newMember("n", token)
		old.sync(old.joinOwning().Members, func(int32) []byte { return (&kmsg.ConsumerMemberAssignment{UserData: []byte("tasks")}).AppendTo(nil) })
		w.newMember("o", w.token("read,consume:default/u")).beat(beatRequest{SubscribedTopicNames: []string{"u"}}, kafka.CodeGroupAuthorizationFailed)
		next.beat(joinT(), kafka.CodeInconsistentGroupProtocol)
		old.wantCode("Heartbeat", old.heartbeat(), 0)
		old.leave()
		next.wantAssigned(joinT(), "[0]")
		refused := func(kind, offer string) {
			r := old.joinRequest(3, "t")
			r.ProtocolType, r.Protocols[0].Name = kind, offer
			old.wantCode(kind+" "+offer, do[*kmsg.JoinGroupResponse](old.client, r).ErrorCode, kafka.CodeInconsistentGroupProtocol)
		}
		refused("connect", "range")
		refused("consumer", "stream")
		w.groupClient("g", token).joinOwning()
		refused("consumer", "roundrobin")
	})
}
