package peer

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// Protocol is a version of the peer protocol. A connection uses the highest one that both
// brokers speak. A change that an older broker must not ignore needs a new one.
type Protocol uint32

// The protocol versions.
const (
	// Unversioned is the protocol of the first release. Its hello names no version, and its
	// messages have no kind: a body of [NoticeSize] bytes is a notice, any other is a replica's.
	Unversioned Protocol = 1
	// Versioned sends a kind and a version with each message.
	Versioned Protocol = 2

	// NewestProtocol is the highest version that this program speaks.
	NewestProtocol = Versioned
)

// Kind says how the body of a message is to be decoded. The numbers never change.
type Kind uint8

// The kinds of messages.
const (
	KindReplica Kind = iota // between the replicas of a shard
	KindNotice              // a broker's clock and the free space of its log
)

// NoticeSize is the length of a notice in version 0. A replica's message is always longer.
const NoticeSize = 17

// Policy is optionally implemented by a [Handler] that refuses old protocol versions.
type Policy interface {
	// OldestProtocol returns the lowest version that a new connection may use.
	OldestProtocol() Protocol
}

// protocols is a range of protocol versions, both ends included.
type protocols struct{ oldest, newest Protocol }

func (p protocols) String() string {
	if p.oldest == p.newest {
		return fmt.Sprintf("version %d", p.newest)
	}
	return fmt.Sprintf("versions %d to %d", p.oldest, p.newest)
}

// speaks returns the versions that this node accepts now.
func (n *Node) speaks() protocols {
	if p, ok := n.o.Handler.(Policy); ok {
		return protocols{p.OldestProtocol(), NewestProtocol}
	}
	return protocols{Unversioned, NewestProtocol}
}

// agree returns the protocol of a connection to the broker that sent a hello. Both ends compute
// the same one. If there is none, the error is a meta.ErrFormatLevel.
func (n *Node) agree(h *peerpb.PeerHello) (Protocol, error) {
	ours := n.speaks()
	theirs := protocols{cmp.Or(Protocol(h.GetOldestProtocol()), Unversioned), cmp.Or(Protocol(h.GetNewestProtocol()), Unversioned)}
	if p := min(ours.newest, theirs.newest); p >= max(ours.oldest, theirs.oldest) {
		return p, nil
	}
	self, older := n.o.Self.Member.Broker, meta.BrokerID(h.GetBroker())
	if ours.newest < theirs.newest {
		older = self
	}
	return 0, meta.Errorf(meta.ErrFormatLevel, "broker %s speaks peer protocol %s, and broker %s speaks %s: upgrade %s", h.GetBroker(), theirs, self, ours, older)
}

// unversioned is a [stream] to a broker that speaks the [Unversioned] protocol. It removes the
// kind from the messages that it sends, and infers the kind of those that it receives.
type unversioned struct {
	stream
	logger  *slog.Logger
	dropped map[[2]uint8]bool // kinds and versions already logged; only send uses it
}

// expressible reports whether the receiver will infer a message's kind and version.
func expressible(m *Message) bool { return m.Version == 0 && m.Kind == inferKind(m.Body) }

func inferKind(body []byte) Kind {
	if len(body) == NoticeSize {
		return KindNotice
	}
	return KindReplica
}

func (u *unversioned) send(list []Message) error {
	plain := make([]Message, 0, len(list))
	for _, m := range list {
		if expressible(&m) {
			m.Kind = 0
			plain = append(plain, m)
		} else if key := [2]uint8{uint8(m.Kind), m.Version}; !u.dropped[key] {
			u.dropped[key] = true
			u.logger.Warn("messages of this kind are not sent to a broker of the first release; upgrade it", "kind", m.Kind, "version", m.Version)
		}
	}
	return u.stream.send(plain)
}

func (u *unversioned) post(m Message) bool {
	if !expressible(&m) {
		return false // send logs it
	}
	m.Kind = 0
	return u.stream.post(m)
}

func (u *unversioned) receive(each func(m Message, entries []byte) error) error {
	return u.stream.receive(func(m Message, entries []byte) error {
		m.Kind, m.Version = inferKind(m.Body), 0
		return each(m, entries)
	})
}

// tag packs a message's kind and version for the wire. It is 0 in the unversioned protocol.
func (m *Message) tag() uint64 { return uint64(m.Version)<<8 | uint64(m.Kind) }

// tagged returns a received message with the kind and version of its tag.
func tagged(tag uint64, body []byte) (Message, error) {
	if tag > 0xffff {
		return Message{}, meta.Invalidf("message tag %#x is not a kind and a version", tag)
	}
	return Message{Kind: Kind(tag), Version: uint8(tag >> 8), Body: body}, nil
}
