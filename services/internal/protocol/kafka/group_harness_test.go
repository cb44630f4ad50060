package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const (
	groupSession   = 10 * time.Second
	groupRebalance = time.Minute
)

// groupClient is a connection to a group's coordinator. It is outside the group until it joins.
type groupClient struct {
	*client
	w            *world
	token, group string
	coordinator  *nodetest.Node
	id           string
	instance     *string
	generation   int32
}

// groupClient connects to the coordinator of a group. The token is empty in a world without tokens.
func (w *world) groupClient(group, token string) *groupClient {
	w.t.Helper()
	m := &groupClient{w: w, token: token, group: group, generation: -1}
	m.reconnect()
	return m
}

func (m *groupClient) dialAs(n *nodetest.Node) *client {
	c := m.w.dial(n)
	if m.token != "" {
		c.login(m.token)
	}
	return c
}

// reconnect asks for the coordinator until a running one is named.
func (m *groupClient) reconnect() {
	w := m.w
	w.t.Helper()
	w.Within(20*time.Second, "FindCoordinator names a running broker", func() bool {
		c := m.dialAs(w.Any())
		r := do[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: m.group})
		c.close()
		at := slices.IndexFunc(w.Nodes, func(n *nodetest.Node) bool { return hostOf(n) == r.Host })
		if r.ErrorCode == kafka.CodeNone && w.Nodes[at].Running() {
			m.coordinator = w.Nodes[at]
			m.client = m.dialAs(m.coordinator)
			return true
		}
		if r.ErrorCode != kafka.CodeNone && (r.ErrorCode != kafka.CodeCoordinatorNotAvailable || r.NodeID != -1) {
			w.t.Fatalf("FindCoordinator = %+v, want a broker or COORDINATOR_NOT_AVAILABLE", r)
		}
		return false
	})
}

func (m *groupClient) wantCode(what string, got, want int16) {
	m.t.Helper()
	if got != want {
		m.t.Fatalf("%s: code %d, want %d", what, got, want)
	}
}

func (m *groupClient) joinRequest(version int16, topics ...string) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Version: 1, Topics: topics}
	return &kmsg.JoinGroupRequest{
		Version: version, Group: m.group, MemberID: m.id, InstanceID: m.instance, ProtocolType: "consumer",
		SessionTimeoutMillis: int32(groupSession.Milliseconds()), RebalanceTimeoutMillis: int32(groupRebalance.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
}

// beginJoin gets a member id if the version needs one, and returns once the coordinator has the request.
func (m *groupClient) beginJoin(r *kmsg.JoinGroupRequest) {
	m.t.Helper()
	if r.MemberID == "" && r.InstanceID == nil && r.Version >= 4 {
		invited := do[*kmsg.JoinGroupResponse](m.client, r)
		m.wantCode("the first JoinGroup", invited.ErrorCode, kafka.CodeMemberIDRequired)
		m.id, r.MemberID = invited.MemberID, invited.MemberID
	}
	m.send(r)
	synctest.Wait()
}

func (m *groupClient) endJoin() *kmsg.JoinGroupResponse {
	m.t.Helper()
	r := receive[*kmsg.JoinGroupResponse](m.client)
	m.wantCode("JoinGroup", r.ErrorCode, kafka.CodeNone)
	m.id, m.generation = r.MemberID, r.Generation
	return r
}

// groupAssignment returns the assignment of one partition.
func groupAssignment(topic string, partition int32) []byte {
	a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{partition}}}}
	return a.AppendTo(nil)
}

// sync sends the assignments of the members, in their order, and returns the client's own.
func (m *groupClient) sync(members []kmsg.JoinGroupResponseMember, assign func(i int32) []byte) []byte {
	m.t.Helper()
	r := &kmsg.SyncGroupRequest{Version: 5, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}
	for i, member := range members {
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: assign(int32(i))})
	}
	synced := do[*kmsg.SyncGroupResponse](m.client, r)
	m.wantCode("SyncGroup", synced.ErrorCode, kafka.CodeNone)
	return synced.MemberAssignment
}

// formGroup makes the clients join a generation in which each reads one partition. The first leads.
func formGroup(topic string, members ...*groupClient) {
	members[0].t.Helper()
	for _, m := range members {
		m.beginJoin(m.joinRequest(9, topic))
	}
	for _, m := range members {
		m.sync(m.endJoin().Members, func(i int32) []byte { return groupAssignment(topic, i) })
	}
}

func (m *groupClient) heartbeat() int16 {
	m.t.Helper()
	return do[*kmsg.HeartbeatResponse](m.client, &kmsg.HeartbeatRequest{Version: 4, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}).ErrorCode
}

func (m *groupClient) leave() {
	m.t.Helper()
	m.wantCode("LeaveGroup", do[*kmsg.LeaveGroupResponse](m.client, &kmsg.LeaveGroupRequest{Version: 2, Group: m.group, MemberID: m.id}).ErrorCode, kafka.CodeNone)
	m.id, m.generation = "", -1
}

func (m *groupClient) commitRequest(topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{
		Version: 8, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}}},
	}
}

func (m *groupClient) wantCommit(r *kmsg.OffsetCommitRequest, want int16) {
	m.t.Helper()
	m.wantCode("OffsetCommit", do[*kmsg.OffsetCommitResponse](m.client, r).Topics[0].Partitions[0].ErrorCode, want)
}

func (m *groupClient) commit(topic string, partition int32, offset int64) {
	m.t.Helper()
	m.wantCommit(m.commitRequest(topic, partition, offset), kafka.CodeNone)
}

func (m *groupClient) positionRequest(topic string, partition int32) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: 7, Group: m.group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}}}
}

func (m *groupClient) position(topic string, partition int32) kmsg.OffsetFetchResponseTopicPartition {
	m.t.Helper()
	return do[*kmsg.OffsetFetchResponse](m.client, m.positionRequest(topic, partition)).Topics[0].Partitions[0]
}

func (m *groupClient) wantPosition(topic string, partition int32, want int64) {
	m.t.Helper()
	if p := m.position(topic, partition); p.ErrorCode != kafka.CodeNone || p.Offset != want {
		m.t.Fatalf("position in %s/%d = %d with code %d, want %d", topic, partition, p.Offset, p.ErrorCode, want)
	}
}

// wantPositions checks all positions of the group, written as "topic/partition=offset".
func (m *groupClient) wantPositions(want string) {
	m.t.Helper()
	g := do[*kmsg.OffsetFetchResponse](m.client, &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: m.group}}}).Groups[0]
	var got []string
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			got = append(got, fmt.Sprintf("%s/%d=%d", t.Topic, p.Partition, p.Offset))
		}
	}
	if g.ErrorCode != kafka.CodeNone || strings.Join(got, " ") != want {
		m.t.Fatalf("positions = %v with code %d, want %q", got, g.ErrorCode, want)
	}
}

func (m *groupClient) describe() kmsg.DescribeGroupsResponseGroup {
	m.t.Helper()
	g := do[*kmsg.DescribeGroupsResponse](m.client, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{m.group}}).Groups[0]
	m.wantCode("DescribeGroups", g.ErrorCode, kafka.CodeNone)
	return g
}

func (m *groupClient) wantState(state string, members int) {
	m.t.Helper()
	if g := m.describe(); g.State != state || len(g.Members) != members {
		m.t.Fatalf("the group is %s with %d members, want %s with %d", g.State, len(g.Members), state, members)
	}
}

func (m *groupClient) wantDelete(want int16) {
	m.t.Helper()
	m.wantCode("DeleteGroups", do[*kmsg.DeleteGroupsResponse](m.client, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{m.group}}).Groups[0].ErrorCode, want)
}

// listGroups merges the lists of all running brokers.
func (m *groupClient) listGroups(states ...string) (names []string) {
	m.t.Helper()
	for _, n := range m.w.Nodes {
		c := m.dialAs(n)
		r := do[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{Version: 5, StatesFilter: states})
		m.wantCode("ListGroups", r.ErrorCode, kafka.CodeNone)
		for _, g := range r.Groups {
			names = append(names, g.Group)
		}
		c.close()
	}
	slices.Sort(names)
	return names
}
