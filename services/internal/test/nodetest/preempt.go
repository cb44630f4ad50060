package nodetest

import (
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// preemption imitates a busy machine, on which the operating system takes the processor from a
// thread at any moment. It holds a goroutine for some milliseconds of real time before a random
// call to the disk, the network, the catalog or the bucket. The clock of a bubble stands still
// meanwhile, so only the order of simultaneous events changes, and a test that depends on that
// order fails often instead of rarely. A nil preemption does nothing.
type preemption struct{ count atomic.Int64 }

// newPreemption returns nil unless the variable VARVE_TEST_PREEMPT is set.
func newPreemption() *preemption {
	if os.Getenv("VARVE_TEST_PREEMPT") == "" {
		return nil
	}
	return &preemption{}
}

// maybe holds the calling goroutine, or not. The probability falls with each use, so that the delay
// of a test grows only with the square root of its calls.
func (p *preemption) maybe() {
	if p == nil || rand.Int64N(8+p.count.Load()/8) != 0 {
		return
	}
	p.count.Add(1)
	_, _ = unix.Poll(nil, 1<<rand.IntN(5)) // Unlike time.Sleep, it waits in real time.
}

// wrap makes the writes and the reads of a connection subject to preemption.
func (p *preemption) wrap(conn net.Conn) net.Conn {
	if p == nil || conn == nil {
		return conn
	}
	return preemptedConn{conn, p}
}

type preemptedConn struct {
	net.Conn
	preemption *preemption
}

func (c preemptedConn) Write(b []byte) (int, error) {
	c.preemption.maybe()
	return c.Conn.Write(b)
}

func (c preemptedConn) Read(b []byte) (int, error) {
	defer c.preemption.maybe()
	return c.Conn.Read(b)
}
