package peer

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// Identity is what a broker says of itself when a connection opens.
type Identity struct {
	Cluster meta.ClusterID
	Member  meta.Member    // broker, and the storage id of its directory
	Boot    meta.BootNonce // of its process
	Start   uint64         // the directory's start count
	Level   uint16         // the highest format level that it reads
}

// Message is what one broker sends another.
type Message struct {
	Kind Kind
	// Version is that of the body's layout for this kind, counted from 0. The transport delivers
	// every kind and version; the handler counts and logs those that it does not know.
	Version uint8
	Body    []byte // opaque here
	// Entries go as the log has them. Their payloads are shared with whoever gave or
	// gets them, and never changed.
	Entries []entry.Entry
	// Memory is pooled buffers that the message is a user of. They are released once it is
	// written, or by whoever receives it.
	Memory []*batch.Shared
}

// release says that nothing of the message is needed any more.
func (m *Message) release() {
	for _, s := range m.Memory {
		s.Release()
	}
}

// size is about what a message takes, in bytes.
func (m *Message) size() int {
	n := len(m.Body) + 16
	for i := range m.Entries {
		n += m.Entries[i].Size()
	}
	return n
}

// Handler is the broker behind a transport. It is called from the transport's
// goroutines and must not block.
type Handler interface {
	// Connected says who a broker is now; it comes before the first message of a
	// connection, and again with every new one.
	Connected(from Identity)
	// Receive takes a message, whose memory is the handler's from then on.
	Receive(from Identity, m Message)
}

// Transport sends messages to other brokers. Safe for concurrent use.
type Transport interface {
	// Send queues a message and never blocks. It may be lost, without a word.
	Send(to meta.BrokerID, m Message)
	// Reaches reports whether a broker can be talked to, as far as this one knows.
	Reaches(id meta.BrokerID) bool
}
