package peer

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// Protocol is a version of the peer protocol. A connection uses the highest one that both
// brokers speak. A change that an older broker must not ignore needs a new one.
type Protocol uint32

// The versions that this program speaks. Version 2 sends a kind and a version with each message.
const (
	oldestProtocol Protocol = 2
	NewestProtocol Protocol = 2
)

// Kind says how the body of a message is to be decoded. The numbers never change.
type Kind uint8

// The kinds of messages.
const (
	KindReplica Kind = iota // between the replicas of a shard
	KindNotice              // a broker's clock and the free space of its log
)

// NoticeSize is the length of a notice in version 0. A later release may append fields.
const NoticeSize = 17

// protocols is a range of protocol versions, both ends included.
type protocols struct{ oldest, newest Protocol }

func (p protocols) String() string {
	if p.oldest == p.newest {
		return fmt.Sprintf("version %d", p.newest)
	}
	return fmt.Sprintf("versions %d to %d", p.oldest, p.newest)
}

// checkProtocol returns a meta.ErrFormatLevel unless the broker that sent a hello speaks a version that this one speaks.
func (n *Node) checkProtocol(h *peerpb.PeerHello) error {
	ours := protocols{oldestProtocol, NewestProtocol}
	// A hello without versions is one of version 1.
	theirs := protocols{max(Protocol(h.GetOldestProtocol()), 1), max(Protocol(h.GetNewestProtocol()), 1)}
	if min(ours.newest, theirs.newest) >= max(ours.oldest, theirs.oldest) {
		return nil
	}
	self, older := n.o.Self.Member.Broker, meta.BrokerID(h.GetBroker())
	if ours.newest < theirs.newest {
		older = self
	}
	return meta.Errorf(meta.ErrFormatLevel, "broker %s speaks peer protocol %s, and broker %s speaks %s: upgrade %s", h.GetBroker(), theirs, self, ours, older)
}

// tag packs a message's kind and version for the wire.
func (m *Message) tag() uint64 { return uint64(m.Version)<<8 | uint64(m.Kind) }

// tagged returns a received message with the kind and version of its tag.
func tagged(tag uint64, body []byte) (Message, error) {
	if tag > 0xffff {
		return Message{}, meta.Invalidf("message tag %#x is not a kind and a version", tag)
	}
	return Message{Kind: Kind(tag), Version: uint8(tag >> 8), Body: body}, nil
}
