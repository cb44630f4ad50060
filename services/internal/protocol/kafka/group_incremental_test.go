package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// beat sends a heartbeat in the client's epoch, and takes the new one.
func (m *groupClient) beat(r kmsg.ConsumerGroupHeartbeatRequest, want int16) (assigned []kmsg.ConsumerGroupHeartbeatRequestTopic) {
	m.t.Helper()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.MemberEpoch, r.RebalanceTimeoutMillis = 1, m.group, m.id, m.instance, m.generation, 60_000
	answer := do[*kmsg.ConsumerGroupHeartbeatResponse](m.client, &r)
	m.wantCode("ConsumerGroupHeartbeat", answer.ErrorCode, want)
	if answer.Assignment != nil {
		m.generation = answer.MemberEpoch
		for _, t := range answer.Assignment.Topics {
			assigned = append(assigned, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	return assigned
}

type beatRequest = kmsg.ConsumerGroupHeartbeatRequest

func (w *world) newMember(id, token string) *groupClient {
	m := w.groupClient("g", token)
	m.id, m.generation = id, 0
	return m
}

func (m *groupClient) wantAssigned(r beatRequest, want string) []kmsg.ConsumerGroupHeartbeatRequestTopic {
	m.t.Helper()
	assigned, got := m.beat(r, 0), ""
	for _, t := range assigned {
		got += fmt.Sprint(t.Partitions)
	}
	if got != want {
		m.t.Fatalf("member %s has %q, want %q", m.id, got, want)
	}
	return assigned
}

func TestAPartitionMovesOnlyAfterItsReleaseAndFencesLateCommits(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 2)
		a, b, join := w.newMember("a", ""), w.newMember("b", ""), beatRequest{SubscribedTopicNames: []string{"t", "missing"}}
		both := a.wantAssigned(join, "[0 1]")
		b.wantAssigned(join, "")
		kept := a.wantAssigned(beatRequest{}, "[0]")
		a.beat(beatRequest{Topics: both}, 0)
		b.wantAssigned(beatRequest{}, "")
		a.commit("t", 1, 5)
		old := *a
		a.beat(beatRequest{Topics: kept}, 0)
		b.wantAssigned(beatRequest{}, "[1]")
		old.commit("t", 0, 1)
		old.wantCommit(old.commitRequest("t", 1, 1), kafka.CodeStaleMemberEpoch)
		old.beat(beatRequest{Topics: both}, kafka.CodeFencedMemberEpoch)
		b.wantPositions("t/0=1 t/1=5")

		classic := w.groupClient("g", "")
		classic.wantDelete(kafka.CodeNonEmptyGroup)
		w.Advance(time.Minute)
		formGroup("t", classic)
		classic.wantPositions("t/0=1 t/1=5")
	})
}

func TestThePreviousEpochCountsOnlyIfTheAnswerWasLost(t *testing.T) {
	for _, lost := range []bool{true, false} {
		bubble(t, settings{}, func(_ *testing.T, w *world) {
			w.createTopic("t", 1)
			a, b, join := w.newMember("a", ""), w.newMember("b", ""), beatRequest{SubscribedTopicNames: []string{"t"}}
			first := beatRequest{Topics: a.wantAssigned(join, "[0]")}
			earlier := *a
			w.Grow("default/t", 2)
			both := beatRequest{Topics: a.wantAssigned(first, "[0 1]")}
			b.wantAssigned(join, "")
			if lost {
				earlier.wantAssigned(first, "[0 1]")
				earlier.wantAssigned(both, "[0]")
				b.wantAssigned(beatRequest{}, "")
				earlier.wantAssigned(first, "[0]")
				b.wantAssigned(beatRequest{}, "[1]")
				return
			}
			a.wantAssigned(both, "[0]")
			earlier.beat(first, kafka.CodeFencedMemberEpoch)
			b.wantAssigned(beatRequest{}, "")
		})
	}
}

func TestAPatternFollowsTheTopicsThatTheTokenMayRead(t *testing.T) {
	bubble(t, settings{tokens: true}, func(_ *testing.T, w *world) {
		for _, name := range []string{"a1", "a1x", "b1"} {
			w.createTopic(name, 1)
		}
		m := w.newMember("m", w.token("read,consume:default/a*"))
		m.instance = new("i")
		m.beat(beatRequest{SubscribedTopicRegex: new("a)(")}, kafka.CodeInvalidRegularExpression)
		m.beat(beatRequest{SubscribedTopicNames: []string{"b1"}}, kafka.CodeGroupAuthorizationFailed)
		m.beat(beatRequest{SubscribedTopicNames: []string{"a1"}, ServerAssignor: new("x")}, kafka.CodeUnsupportedAssignor)
		join := beatRequest{SubscribedTopicRegex: new(`.\d`)}
		w.newMember("x", w.token("append:default")).beat(join, kafka.CodeGroupAuthorizationFailed)
		m.wantAssigned(join, "[0]")
		w.createTopic("a2", 2)
		w.Grow("default/a1", 3)
		w.Advance(15 * time.Second)
		m.wantAssigned(beatRequest{}, "[0 1 2][0 1]")
		m.wantPosition("a1", 2, 0)

		successor, other := w.newMember("n", m.token), w.newMember("o", w.token("read,consume:default/b1"))
		successor.instance, other.instance = m.instance, m.instance
		successor.beat(join, kafka.CodeUnreleasedInstanceID)
		m.generation = -2
		m.beat(beatRequest{}, 0)
		other.beat(join, kafka.CodeGroupAuthorizationFailed)
		other.wantState("Dead", 0)
		successor.wantAssigned(join, "[0 1 2][0 1]")
		m.beat(beatRequest{}, kafka.CodeFencedInstanceID)
	})
}

func TestAPatternMatchesMoreTopicsThanANativeGroupHas(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		for i := range 256 {
			w.createTopic(fmt.Sprint("t", i), 1)
		}
		m := w.newMember("m", "")
		m.wantAssigned(beatRequest{SubscribedTopicRegex: new("t.*")}, strings.Repeat("[0]", 256))
		w.createTopic("t256", 1)
		w.Advance(15 * time.Second)
		m.wantAssigned(beatRequest{}, strings.Repeat("[0]", 257))
	})
}
