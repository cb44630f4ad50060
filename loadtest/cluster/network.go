package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// client is who dials when it is no broker.
const client = -1

// link is one direction between two brokers.
type link struct{ from, to int }

// Network is what is between brokers. Each has fronts, addresses at which the others
// reach it, and every byte to and from them can be held up. As on a real network, what
// is sent into a cut link is not lost to a connection that lives until the link heals.
//
//	broker a --> front of b --(a to b)--> broker b
//	         <--(b to a)-------------- <--
type Network struct {
	dialer func(net.Conn) int // which broker a connection comes from, or client

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	cut     map[link]bool
	changed chan struct{} // closed at the next change
}

// NewNetwork makes a network; dialer tells a broker by its connection.
func NewNetwork(dialer func(net.Conn) int) *Network {
	n := &Network{dialer: dialer, cut: map[link]bool{}, changed: make(chan struct{})}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Close ends every connection.
func (n *Network) Close() {
	n.cancel()
	n.running.Wait()
}

// Cut holds up all that goes one way, from one broker to another.
func (n *Network) Cut(from, to int) { n.set(func() { n.cut[link{from, to}] = true }) }

// Heal lets everything through again.
func (n *Network) Heal() { n.set(func() { clear(n.cut) }) }

func (n *Network) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// pass waits until a link is whole.
func (n *Network) pass(l link) error {
	for {
		n.mu.Lock()
		cut, changed := n.cut[l], n.changed
		n.mu.Unlock()
		if !cut {
			return n.ctx.Err()
		}
		select {
		case <-changed:
		case <-n.ctx.Done():
		}
	}
}

// Front returns an address at which a broker is reached that listens at target.
func (n *Network) Front(to int, target string) (string, error) {
	address, err := loopback.Hold()
	if err != nil {
		return "", err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return "", fmt.Errorf("stand before broker %d: %w", to, err)
	}
	context.AfterFunc(n.ctx, func() { l.Close() })
	n.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed
			}
			n.running.Go(func() { n.carry(c, to, target) })
		}
	})
	return address, nil
}

// carry connects a caller with its target until either hangs up.
func (n *Network) carry(caller net.Conn, to int, target string) {
	defer caller.Close()
	there := link{n.dialer(caller), to}
	back := link{there.to, there.from}
	if n.pass(there) != nil || n.pass(back) != nil { // a handshake goes both ways
		return
	}
	callee, err := net.DialTimeout("tcp", target, 5*time.Second)
	if err != nil {
		_ = caller.(*net.TCPConn).SetLinger(0) // refused, as far as we can say it
		return
	}
	defer callee.Close()
	defer context.AfterFunc(n.ctx, func() { caller.Close(); callee.Close() })()
	var both sync.WaitGroup
	both.Go(func() { n.copy(callee, caller, there) })
	both.Go(func() { n.copy(caller, callee, back) })
	both.Wait()
}

// copy moves bytes one way; a broken side breaks the other.
func (n *Network) copy(to, from net.Conn, l link) {
	buffer := make([]byte, 64<<10)
	for {
		got, err := from.Read(buffer)
		if n.pass(l) != nil {
			return
		}
		if got > 0 {
			if _, err := to.Write(buffer[:got]); err != nil {
				from.Close()
				return
			}
		}
		if err == io.EOF {
			_ = to.(*net.TCPConn).CloseWrite() // it may have gone already
			return
		}
		if err != nil {
			to.Close()
			return
		}
	}
}
