//go:build web && system

package web

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// joinKafkaGroup adds a Kafka member that owns partition 0 of a topic to a new group of a secure
// cluster. The member needs no heartbeats, because its session outlasts the test.
func joinKafkaGroup(t *testing.T, c *cluster, group, topic, clientID string) {
	t.Helper()
	m := &kafkaMember{group: group, topic: topic, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))}
	deadline := time.Now().Add(startLimit)
	for i := 0; ; i++ { // Only the group's coordinator accepts the member.
		err := m.join(c, c.brokers[i%len(c.brokers)], deadline)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("join the Kafka group %s: %v", group, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

type kafkaMember struct {
	group, topic string
	id           string // Kept between attempts, so that they add only one member.
	formatter    *kmsg.RequestFormatter
}

func (m *kafkaMember) join(c *cluster, b *broker, deadline time.Time) error {
	conn, err := tls.DialWithDialer(&net.Dialer{Deadline: deadline}, "tcp", b.process.Kafka, c.tls)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}

	handshake := &kmsg.SASLHandshakeResponse{Version: 1}
	if err := m.exchange(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, handshake, &handshake.ErrorCode); err != nil {
		return err
	}
	login := &kmsg.SASLAuthenticateResponse{}
	if err := m.exchange(conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00any\x00" + c.token)}, login, &login.ErrorCode); err != nil {
		return err
	}
	// The first lookup creates the coordinators' log.
	found := &kmsg.FindCoordinatorResponse{}
	if err := m.exchange(conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: m.group}, found, &found.ErrorCode); err != nil {
		return err
	}

	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{m.topic}}
	joined := &kmsg.JoinGroupResponse{Version: 4}
	err = m.exchange(conn, &kmsg.JoinGroupRequest{
		Version: 4, Group: m.group, MemberID: m.id, ProtocolType: "consumer",
		SessionTimeoutMillis: int32((2 * scriptLimit).Milliseconds()), RebalanceTimeoutMillis: 60_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}, joined, &joined.ErrorCode)
	const unknownMemberID = 25
	if joined.ErrorCode == unknownMemberID {
		m.id = ""
	} else if joined.MemberID != "" {
		m.id = joined.MemberID
	}
	if err != nil {
		return err
	}
	share := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.topic, Partitions: []int32{0}}}}
	synced := &kmsg.SyncGroupResponse{}
	return m.exchange(conn, &kmsg.SyncGroupRequest{
		Group: m.group, MemberID: m.id, Generation: joined.Generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: share.AppendTo(nil)}},
	}, synced, &synced.ErrorCode)
}

// exchange sends a request of a version without tagged fields, and reads its response. It fails
// unless code, which points into the response, is then 0.
func (m *kafkaMember) exchange(conn net.Conn, request kmsg.Request, response kmsg.Response, code *int16) error {
	if _, err := conn.Write(m.formatter.AppendRequest(nil, request, 0)); err != nil {
		return err
	}
	var header struct{ Size, CorrelationID uint32 }
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil {
		return err
	}
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return err
	}
	if err := response.ReadFrom(body); err != nil {
		return err
	}
	if *code != 0 {
		return fmt.Errorf("%s: error code %d", kmsg.NameForKey(request.Key()), *code)
	}
	return nil
}
