package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts, which are named by IP addresses. It is safe for concurrent use.
type Network struct {
	buffer int

	mu        sync.Mutex
	changed   sync.Cond // Signalled when a link heals, and when a listener closes or gets a connection.
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]struct{}
	cuts      map[link]int           // How many cuts hold each link down.
	blocks    map[link]int           // The same for new connections only.
	slow      map[link]time.Duration // It is added to delay.
	delay     time.Duration
	lastPort  uint16
}

// link is one direction between two hosts.
type link struct{ from, to netip.Addr }

// New returns a network whose connections hold buffer unread bytes in each direction.
func New(buffer int) *Network {
	n := &Network{
		buffer:    buffer,
		listeners: map[netip.AddrPort]*listener{},
		conns:     map[*conn]struct{}{},
		cuts:      map[link]int{},
		blocks:    map[link]int{},
		slow:      map[link]time.Duration{},
	}
	n.changed.L = &n.mu
	return n
}

// Listen has the signature of [net.Listen]. The address is an IP address and a port.
func (n *Network) Listen(_, address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[at] != nil {
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}
	n.listeners[at] = &listener{network: n, address: at}
	return n.listeners[at], nil
}

// Dial connects a host to an address. It waits while a link between them is cut.
func (n *Network) Dial(ctx context.Context, from netip.Addr, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", to, &net.DNSError{Err: "no such host", Name: address, IsNotFound: true})
	}
	defer context.AfterFunc(ctx, func() { n.wake(&n.changed) })()
	n.mu.Lock()
	defer n.mu.Unlock()
	for ctx.Err() == nil && n.cuts[link{from, to.Addr()}]+n.cuts[link{to.Addr(), from}]+n.blocks[link{from, to.Addr()}] > 0 {
		n.changed.Wait()
	}
	if ctx.Err() != nil {
		return nil, opError("dial", to, ctx.Err())
	}
	l := n.listeners[to]
	if l == nil {
		return nil, opError("dial", to, syscall.ECONNREFUSED)
	}
	n.lastPort = max(n.lastPort+1, 1<<15)
	local := netip.AddrPortFrom(from, n.lastPort)
	client, server := n.newConn(local), n.newConn(to)
	client.dialed = true
	client.peer, server.peer = server, client
	l.backlog = append(l.backlog, server)
	n.changed.Broadcast()
	return client, nil
}

// Cut holds back everything that one host sends to another until heal is called.
func (n *Network) Cut(from, to netip.Addr) (heal func()) {
	change := func(by int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.cuts[link{from, to}] += by
		n.changed.Broadcast()
		for c := range n.conns {
			c.wakeAll()
		}
	}
	change(1)
	return sync.OnceFunc(func() { change(-1) })
}

// Block acts as a firewall until heal is called: it closes the connections that one host has opened
// to another, and leaves its dials unanswered. The other host can still connect.
func (n *Network) Block(from, to netip.Addr) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocks[link{from, to}]++
	for c := range n.conns {
		if c.dialed && c.outgoing() == (link{from, to}) {
			c.close()
		}
	}
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.blocks[link{from, to}]--
		n.changed.Broadcast()
	})
}

// Slow delays what one host sends to another until heal is called.
func (n *Network) Slow(from, to netip.Addr, by time.Duration) (heal func()) {
	change := func(by time.Duration) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.slow[link{from, to}] += by
	}
	change(by)
	return sync.OnceFunc(func() { change(-by) })
}

// SetDelay sets how long the bytes that are written from now on take to arrive. They keep their order.
func (n *Network) SetDelay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = d
}

// Reset closes the listeners and connections of a host, as the end of its process does.
func (n *Network) Reset(host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for at, l := range n.listeners {
		if at.Addr() == host {
			l.close()
		}
	}
	for c := range n.conns {
		if c.address.Addr() == host {
			c.close()
		}
	}
}

func (n *Network) wake(waiters *sync.Cond) {
	n.mu.Lock()
	defer n.mu.Unlock()
	waiters.Broadcast()
}

func opError(op string, at netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}

type listener struct {
	network *Network
	address netip.AddrPort
	backlog []*conn
	closed  bool
}

func (l *listener) Accept() (net.Conn, error) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.network.changed.Wait()
	}
	if l.closed {
		return nil, opError("accept", l.address, net.ErrClosed)
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.network.listeners, l.address)
	for _, c := range l.backlog {
		c.close()
	}
	l.network.changed.Broadcast()
}
