package nodetest

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

// Cut holds back what one broker sends to another until heal is called.
func (c *Cluster) Cut(from, to *Node) (heal func()) {
	heal = c.network.Cut(from.host, to.host)
	c.cuts.add(from, to, heal)
	return heal
}

// Heal ends every cut between two brokers, in both directions.
func (c *Cluster) Heal(a, b *Node) {
	c.cuts.heal(a, b)
	c.cuts.heal(b, a)
}

// cutLinks remembers how to end the cuts of each link. The zero value is empty.
type cutLinks struct {
	mu    sync.Mutex
	heals map[[2]*Node][]func()
}

func (l *cutLinks) add(from, to *Node, heal func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.heals == nil {
		l.heals = map[[2]*Node][]func(){}
	}
	link := [2]*Node{from, to}
	l.heals[link] = append(l.heals[link], heal)
}

func (l *cutLinks) heal(from, to *Node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	link := [2]*Node{from, to}
	for _, heal := range l.heals[link] {
		heal()
	}
	delete(l.heals, link)
}

// Delay makes every message on the network, and every sync of a log, take some time. Without that, a
// request is replicated in one instant, and few others overlap it.
func (c *Cluster) Delay(network, sync time.Duration) {
	c.network.SetDelay(network)
	c.syncDelay.Store(int64(sync))
}

// Isolate cuts a broker off from the other brokers. Clients, catalog and bucket still reach it.
func (n *Node) Isolate() (heal func()) {
	var heals []func()
	for _, other := range n.cluster.Nodes {
		if other != n {
			heals = append(heals, n.cluster.Cut(n, other), n.cluster.Cut(other, n))
		}
	}
	return all(heals...)
}

// CutCatalog leaves the broker's calls to the catalog unanswered until heal is called.
func (n *Node) CutCatalog() (heal func()) { return n.noCatalog.close() }

// Pause makes the broker look to everything else as if it had got SIGSTOP: nothing enters or leaves
// it until resume is called. Unlike those of a stopped process, its timers still fire.
func (n *Node) Pause() (resume func()) {
	network := n.cluster.network
	return all(n.paused.close(), n.Isolate(), network.Cut(n.host, clientHost()), network.Cut(clientHost(), n.host))
}

// BucketOutage makes every request of every broker to the bucket fail until end is called.
func (c *Cluster) BucketOutage() (end func()) {
	set := func(err error) {
		for _, n := range c.Nodes {
			n.Faults.Outage(err)
		}
	}
	set(bucket.ErrUnavailable)
	return func() { set(nil) }
}

// CatalogOutage leaves every call to the catalog unanswered until end is called. As when etcd has
// no leader, no lease expires meanwhile.
func (c *Cluster) CatalogOutage() (end func()) {
	ends := []func(){c.KV.stopClock()}
	for _, n := range c.Nodes {
		ends = append(ends, n.CutCatalog())
	}
	return all(ends...)
}

// all returns a function that calls each of calls once.
func all(calls ...func()) func() {
	return sync.OnceFunc(func() {
		for _, call := range calls {
			call()
		}
	})
}

// barrier holds goroutines back while it is closed. The zero value is open.
type barrier struct {
	mu      sync.Mutex
	closers int
	opened  chan struct{} // Nil while the barrier is open.
}

// close closes the barrier until every caller has called its open.
func (b *barrier) close() (open func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closers++
	if b.opened == nil {
		b.opened = make(chan struct{})
	}
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.closers--
		if b.closers == 0 {
			close(b.opened)
			b.opened = nil
		}
	})
}

func (b *barrier) channel() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opened
}

func (b *barrier) isClosed() bool { return b.channel() != nil }

// pass waits until the barrier is open. It returns false if ctx ends first or the process is dead.
func (b *barrier) pass(ctx context.Context, p *process) bool {
	if opened := b.channel(); opened != nil {
		select {
		case <-opened:
		case <-p.alive.Done():
		case <-ctx.Done():
			return false
		}
	}
	return p.alive.Err() == nil
}
