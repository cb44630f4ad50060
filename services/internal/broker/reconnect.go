package broker

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// promptShards is how many idle shards take part at once when a broker connects or stops.
	promptShards = 512
	// idlePerSecond is the rate at which the other idle shards learn of a connection.
	idlePerSecond = 200
)

// connections remembers the last connection of each other broker. A replica is told of it before
// its next step, so an idle one need not be told at once: no commit depends on what it believes.
type connections struct {
	wake chan struct{}

	mu     sync.Mutex // serializes changes of latest
	latest atomic.Pointer[[]connection]
}

// connection is numbered in the order of arrival.
type connection struct {
	replica.Connected
	number uint32
}

// all returns the connections, oldest first, and the number of the newest.
func (c *connections) all() (_ []connection, newest uint32) {
	list := c.latest.Load()
	if list == nil {
		return nil, 0
	}
	return *list, (*list)[len(*list)-1].number
}

func (c *connections) add(from peer.Identity) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list, newest := c.all()
	list = slices.DeleteFunc(slices.Clone(list), func(old connection) bool { return old.Peer.Broker == from.Member.Broker })
	list = append(list, connection{replica.Connected{Peer: from.Member, Boot: from.Boot}, newest + 1})
	c.latest.Store(&list)
}

// Connected implements [peer.Handler]. Leaders drop what they believe of that broker's replicas under
// another storage id or boot.
func (in *inbox) Connected(from peer.Identity) {
	<-in.entered
	b := in.b
	b.credit.Connected(from.Member.Broker)
	b.connections.add(from)
	told := 0
	for _, s := range b.shards.unsorted() {
		if s.reconnect(told < promptShards) {
			told++
		}
	}
	job.Notify(b.connections.wake)
}

// reconnectIdle tells the remaining leaders, because a follower that has restarted may need to be rebuilt.
func (b *Broker) reconnectIdle(ctx context.Context) error {
	told := 0
	for _, s := range b.shards.unsorted() {
		if !s.reconnect(true) {
			continue
		}
		told++
		if told%idlePerSecond == 0 && !job.Sleep(ctx, time.Second) {
			break
		}
	}
	return nil
}

// reconnect tells a leader or candidate of new connections, and reports whether there were any.
func (s *shard) reconnect(evenIdle bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone == nil && s.awake != nil && (evenIdle && s.serving.Load() || s.awake.Unfinished()) && s.applyConnections()
}

// applyConnections steps the replica through the connections that it has missed. s.mu is held.
func (s *shard) applyConnections() bool {
	list, newest := s.b.connections.all()
	if s.others == nil || s.others.connection == newest {
		return false
	}
	known := s.others.connection
	s.others.connection = newest
	for _, c := range list {
		if c.number > known && s.awake != nil {
			s.stepOnly(c.Connected)
		}
	}
	return true
}
