package kafka_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// Rows: G2
func TestFindCoordinatorNamesALiveBrokerThatHasTheGroupAndItsCommits(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		w.createTopic("t", 3)
		a, b := w.groupClient("Group", ""), w.groupClient("Group", "")
		formGroup("t", a, b)
		epochs := []int32{-1, 0, 1<<31 - 1}
		for i, epoch := range epochs {
			r := a.commitRequest("t", int32(i), 7)
			r.Topics[0].Partitions[0].LeaderEpoch, r.Topics[0].Partitions[0].Metadata = epoch, new(fmt.Sprint("note ", i))
			a.wantCommit(r, kafka.CodeNone)
		}
		for _, n := range w.Nodes {
			if other := *a; n != a.coordinator {
				other.client = w.dial(n)
				other.wantCode("a heartbeat on another broker", other.heartbeat(), kafka.CodeNotCoordinator)
				other.wantCode("OffsetFetch on another broker", other.position("t", 0).ErrorCode, kafka.CodeNotCoordinator)
			}
		}

		a.coordinator.Kill()
		a.reconnect()
		b.reconnect()
		b.wantCode("a heartbeat after the failover", b.heartbeat(), kafka.CodeNone)
		if got := b.sync(nil, nil); !bytes.Equal(got, groupAssignment("t", 1)) {
			t.Errorf("after the failover the assignment is %x", got)
		}
		for i, epoch := range epochs {
			if p := a.position("t", int32(i)); p.ErrorCode != 0 || p.Offset != 7 || p.LeaderEpoch != epoch || *p.Metadata != fmt.Sprint("note ", i) {
				t.Errorf("after the failover partition %d has %+v with metadata %q, want offset 7 and epoch %d", i, p, *p.Metadata, epoch)
			}
		}
		a.commit("t", 0, 3)
		a.wantPosition("t", 0, 3)
	})
}

func TestFindCoordinatorAnswersEachKey(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		r := do[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: "id", CoordinatorType: 1})
		if r.ErrorCode != 0 || r.Port != 9092 {
			t.Errorf("the coordinator of a transaction = %+v, want the broker", r)
		}
		r = do[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"a", "not valid"}})
		if len(r.Coordinators) != 2 || r.Coordinators[1].Key != "not valid" || r.Coordinators[1].Port != 9092 {
			t.Errorf("coordinators = %+v, want one for each key", r.Coordinators)
		}
		m := w.groupClient("", "")
		m.wantCode("JoinGroup", do[*kmsg.JoinGroupResponse](m.client, m.joinRequest(5, "t")).ErrorCode, kafka.CodeInvalidGroupID)
		m.wantCommit(m.commitRequest("t", 0, 1), kafka.CodeInvalidGroupID)
		m.wantState("Dead", 0)
	})
}

func TestARebalanceEndsAsSoonAsTheRemainingMembersHaveJoined(t *testing.T) {
	for _, ending := range []string{"leaves", "expires"} {
		t.Run(ending, func(t *testing.T) {
			bubble(t, settings{}, func(t *testing.T, w *world) {
				w.createTopic("t", 3)
				a, b, c := w.groupClient("g", ""), w.groupClient("g", ""), w.groupClient("g", "")
				formGroup("t", a, b)
				former := *b
				c.beginJoin(c.joinRequest(9, "t"))
				b.wantCode("a heartbeat in a rebalance", b.heartbeat(), kafka.CodeRebalanceInProgress)
				b.commit("t", 1, 5)
				b.beginJoin(b.joinRequest(9, "t"))
				a.wantState("PreparingRebalance", 3)
				if b.answered() {
					t.Fatal("the rebalance did not wait for a member")
				}
				if ending == "leaves" {
					a.leave()
					w.Within(100*time.Millisecond, "the rebalance ends", b.answered)
				} else {
					time.Sleep(groupSession + time.Second)
				}
				if !b.answered() || !c.answered() {
					t.Fatal("the rebalance waits although all remaining members have joined")
				}
				j := c.endJoin()
				if b.endJoin(); b.id != former.id || len(j.Members) != 2 || j.Generation != 2 {
					t.Errorf("the new leader got %+v, want generation 2 with the two others", j)
				}
				b.wantState("CompletingRebalance", 2)
				b.wantCommit(b.commitRequest("t", 1, 6), kafka.CodeRebalanceInProgress)
				c.sync(j.Members, func(i int32) []byte { return groupAssignment("t", i) })
				former.wantCommit(former.commitRequest("t", 1, 6), kafka.CodeIllegalGeneration)
				a.wantCommit(a.commitRequest("t", 1, 6), kafka.CodeUnknownMemberID)
				b.wantPosition("t", 1, 5)
			})
		})
	}
}

func TestAMemberThatJoinsInARebalanceIsPartOfIt(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		a, b, c := w.groupClient("g", ""), w.groupClient("g", ""), w.groupClient("g", "")
		formGroup("t", a)
		for _, m := range []*groupClient{b, c, a} {
			m.beginJoin(m.joinRequest(9, "t"))
		}
		if !a.answered() || !b.answered() || !c.answered() {
			t.Fatal("the rebalance waits although all members have joined")
		}
		if j := a.endJoin(); len(j.Members) != 3 || j.Generation != 2 || b.endJoin().Generation != 2 || c.endJoin().Generation != 2 {
			t.Errorf("the leader got %+v, want generation 2 with all three members", j)
		}
	})
}

func TestJoinGroupVersionZeroRebalancesWithinTheSessionTimeout(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		a, b := w.groupClient("g", ""), w.groupClient("g", "")
		a.beginJoin(a.joinRequest(0, "t"))
		a.sync(a.endJoin().Members, func(int32) []byte { return nil })
		b.beginJoin(b.joinRequest(0, "t"))
		for range groupSession/time.Second - 1 {
			time.Sleep(time.Second)
			a.wantCode("a heartbeat", a.heartbeat(), kafka.CodeRebalanceInProgress)
		}
		time.Sleep(2 * time.Second)
		a.wantCode("a heartbeat after the timeout", a.heartbeat(), kafka.CodeUnknownMemberID)
		if j := b.endJoin(); len(j.Members) != 1 {
			t.Errorf("the generation has %d members, want 1", len(j.Members))
		}
	})
}

func TestAStaticMemberKeepsItsAssignmentAndFencesItsPredecessor(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		old, other, next := w.groupClient("g", ""), w.groupClient("g", ""), w.groupClient("g", "")
		old.instance, next.instance = new("i"), new("i")
		formGroup("t", old, other)
		next.beginJoin(next.joinRequest(9, "t"))
		if j := next.endJoin(); !j.SkipAssignment || j.Generation != 1 || *j.Members[0].InstanceID != "i" || !bytes.Equal(next.sync(nil, nil), groupAssignment("t", 0)) {
			t.Errorf("the restarted leader got %+v, want its generation and assignment", j)
		}
		old.wantCode("a heartbeat of the predecessor", old.heartbeat(), kafka.CodeFencedInstanceID)
		other.wantCode("a heartbeat of another member", other.heartbeat(), kafka.CodeNone)
		r := do[*kmsg.LeaveGroupResponse](old.client, &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("i")}, {MemberID: "x"}}})
		if r.ErrorCode != 0 || r.Members[0].ErrorCode != 0 || r.Members[1].ErrorCode != kafka.CodeUnknownMemberID {
			t.Errorf("LeaveGroup = %+v, want success and UNKNOWN_MEMBER_ID", r)
		}
		other.wantState("PreparingRebalance", 1)
	})
}

// joinOpaque joins alone with payloads that are not a consumer's, and returns the code.
func (m *groupClient) joinOpaque() int16 {
	m.t.Helper()
	r := m.joinRequest(3)
	r.ProtocolType, r.Protocols = "connect", []kmsg.JoinGroupRequestProtocol{{Name: "sessioned", Metadata: []byte{0xff, 0}}}
	j := do[*kmsg.JoinGroupResponse](m.client, r)
	if j.ErrorCode == kafka.CodeNone {
		m.id, m.generation = j.MemberID, j.Generation
		m.sync(j.Members, func(int32) []byte { return []byte{0xfe} })
	}
	return j.ErrorCode
}

func TestAGroupWithOpaquePayloadsIsShownAndDeletedThroughBothProtocols(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		m, native, ref := w.groupClient("workers", ""), w.Nodes[0].API.Consumers, groupapi.GroupRef{Group: "workers"}
		m.wantCode("JoinGroup", m.joinOpaque(), kafka.CodeNone)
		g := m.describe()
		if g.ProtocolType != "connect" || g.Protocol != "sessioned" || g.Members[0].ClientID != "test" ||
			!bytes.Equal(g.Members[0].ProtocolMetadata, []byte{0xff, 0}) || !bytes.Equal(g.Members[0].MemberAssignment, []byte{0xfe}) {
			t.Errorf("description = %+v, want the payloads unchanged", g)
		}
		if groups, _, err := native.List(t.Context(), w.root, groupapi.ListGroupsRequest{}); err != nil || len(groups) != 1 || len(groups[0].Members) != 1 {
			t.Errorf("native list = %+v, %v, want the group with its member", groups, err)
		}
		m.wantDelete(kafka.CodeNonEmptyGroup)
		if _, err := native.Delete(t.Context(), w.root, ref); err == nil || api.Classify(err).Class != api.ClassGroupInUse {
			t.Errorf("a native delete beside a member = %v, want a refusal", err)
		}
		m.leave()
		m.wantState("Empty", 0)
		m.wantDelete(kafka.CodeNone)
		m.wantState("Dead", 0)
		m.wantDelete(kafka.CodeGroupIDNotFound)
	})
}

func TestEachGroupIsListedByOneBroker(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		m := w.groupClient("a", "")
		formGroup("t", m)
		for _, name := range []string{"b", "c", "d", "e"} {
			w.groupClient(name, "").commit("t", 0, 0)
		}
		if all, stable := m.listGroups(), m.listGroups("STABLE"); !slices.Equal(all, []string{"a", "b", "c", "d", "e"}) || !slices.Equal(stable, all[:1]) {
			t.Errorf("groups = %v, of which %v are stable, want a to e, and a", all, stable)
		}
	})
}

func TestGroupsNeedConsumeOnTheTopicsOfAllMembers(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		w.createTopic("mine", 1)
		w.createTopic("secret", 1)
		narrow := w.token("consume:default/mine")
		owner, outsider := w.groupClient("g", w.token("consume:default/secret", "consume:default/mine")), w.groupClient("g", narrow)
		owner.instance = new("i")
		formGroup("secret", owner)
		owner.commit("secret", 0, 1)
		owner.commit("mine", 0, 2)

		join := func(m *groupClient, topics ...string) int16 {
			return do[*kmsg.JoinGroupResponse](m.client, m.joinRequest(9, topics...)).ErrorCode
		}
		outsider.wantCode("joining beside a member of another topic", join(outsider, "mine"), kafka.CodeGroupAuthorizationFailed)
		left := do[*kmsg.LeaveGroupResponse](outsider.client, &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("i")}}})
		outsider.wantCode("removing that member", left.Members[0].ErrorCode, kafka.CodeGroupAuthorizationFailed)
		outsider.wantState("Dead", 0)
		outsider.wantDelete(kafka.CodeGroupIDNotFound)
		outsider.wantPositions("mine/0=2")
		for _, topic := range []string{"secret", "missing"} {
			if p := outsider.position(topic, 0); p.ErrorCode != kafka.CodeTopicAuthorizationFailed || p.Offset != -1 {
				t.Errorf("position in %s = %+v, want a refusal", topic, p)
			}
			outsider.wantCommit(outsider.commitRequest(topic, 0, 0), kafka.CodeTopicAuthorizationFailed)
		}
		if hidden, shown := outsider.listGroups(), owner.listGroups(); len(hidden) != 0 || len(shown) != 1 {
			t.Errorf("the outsider lists %v and the owner %v, want nothing and g", hidden, shown)
		}
		owner.wantCode("the member's heartbeat", owner.heartbeat(), kafka.CodeNone)

		owner.leave()
		outsider.wantDelete(kafka.CodeGroupAuthorizationFailed)
		w.groupClient("g", w.token("consume,manage:default/mine")).wantDelete(kafka.CodeNone)
		owner.wantPositions("secret/0=1")

		fresh, reader := w.groupClient("new", narrow), w.groupClient("new", w.token("read,append:default"))
		fresh.wantCode("joining for another topic", join(fresh, "mine", "secret"), kafka.CodeGroupAuthorizationFailed)
		fresh.wantCode("joining with opaque payloads", fresh.joinOpaque(), kafka.CodeGroupAuthorizationFailed)
		reader.wantCode("joining without topics or consume", join(reader), kafka.CodeGroupAuthorizationFailed)
		worker := w.groupClient("new", w.token("consume:default"))
		worker.wantCode("joining with a scope on the namespace", worker.joinOpaque(), kafka.CodeNone)

		foreign := w.groupClient("g", w.token("all:other"))
		foreign.wantState("Dead", 0)
		foreign.wantPosition("secret", 0, -1)
	})
}
