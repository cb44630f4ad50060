package broker_test

import (
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// inboxes gives a test the messages that reach each broker, after they have been decoded. The zero value is ready.
type inboxes struct{ byNode sync.Map }

// wrap is the [nodetest.Tune] that gives each process an inbox.
func (all *inboxes) wrap(n *nodetest.Node, o *node.Options) {
	nodetest.TuneTransport(func(_ *nodetest.Node, calls *node.Transport) {
		connect := calls.Connect
		calls.Connect = func(self peer.Identity, h peer.Handler, group *run.Group) broker.Network {
			box := &inbox{Handler: h, held: map[meta.BootNonce][]received{}}
			all.byNode.Store(n, box)
			return connect(self, box, group)
		}
	})(n, o)
}

// of returns the inbox of a broker's latest process.
func (all *inboxes) of(n *nodetest.Node) *inbox {
	box, _ := all.byNode.Load(n)
	return box.(*inbox)
}

// inbox passes messages on to a broker, unless they are held.
type inbox struct {
	peer.Handler
	mu   sync.Mutex
	held map[meta.BootNonce][]received // It has a key for each sender that is held.
}

type received struct {
	from    peer.Identity
	message peer.Message
}

// Receive implements [peer.Handler].
func (box *inbox) Receive(from peer.Identity, m peer.Message) {
	if !box.keep(from, m) {
		box.Handler.Receive(from, m)
	}
}

func (box *inbox) keep(from peer.Identity, m peer.Message) bool {
	box.mu.Lock()
	defer box.mu.Unlock()
	queue, held := box.held[from.Boot]
	if held {
		m.Body = slices.Clone(m.Body)
		box.held[from.Boot] = append(queue, received{from, m})
	}
	return held
}

// hold keeps the messages of a broker's running process back until release is called. Unlike after
// [nodetest.Cluster.Cut], they then arrive even if that process has ended, and after those of the next one.
func (box *inbox) hold(sender *nodetest.Node) (release func()) {
	_, boot := sender.Broker.Identity()
	box.mu.Lock()
	defer box.mu.Unlock()
	if _, held := box.held[boot]; !held {
		box.held[boot] = nil
	}
	return func() {
		for _, r := range box.take(boot) {
			box.Handler.Receive(r.from, r.message)
		}
	}
}

func (box *inbox) take(boot meta.BootNonce) []received {
	box.mu.Lock()
	defer box.mu.Unlock()
	queue := box.held[boot]
	delete(box.held, boot)
	return queue
}
