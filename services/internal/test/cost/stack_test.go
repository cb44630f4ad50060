//go:build cost

package cost_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Each connection keeps the stack that its deepest request has needed, rounded up to a power of two.
// If this test fails, look for a function on the path of an append that has large variables.
func TestAnHTTPAppendFitsIntoASmallStack(t *testing.T) {
	const writers = 400
	const most = 24 << 10 // This lies between 16 KiB and the next size.
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		node := c.Nodes[0]
		for i := range writers {
			c.Append(c.Create(fmt.Sprintf("chat/s%d", i), 1)[0], "first")
		}
		c.Advance(6 * time.Second) // The appends will have to read their streams from the catalog again.

		runtime.GC()
		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would shrink some of the stacks.
		before := stackBytes()
		for i := range writers {
			conn, err := c.Dial(t.Context(), "tcp", node.Address)
			if err != nil {
				t.Fatalf("connecting: %v", err)
			}
			defer func() { _ = conn.Close() }()
			appendOn(t, conn, i)
		}
		if each := (stackBytes() - before) / writers; each > most {
			t.Errorf("a connection has %d bytes of stack after an append, want at most %d", each, most)
		}
	})
}

// appendOn appends a producer's first record to a stream. An http.Client would add goroutines of its own.
func appendOn(t *testing.T, conn net.Conn, stream int) {
	t.Helper()
	const request = "POST /v1/stream/chat/s%d HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: 6\r\n" +
		"Producer-Id: p\r\nProducer-Epoch: 0\r\nProducer-Seq: 0\r\n\r\nsecond"
	if _, err := fmt.Fprintf(conn, request, stream); err != nil {
		t.Fatalf("sending an append: %v", err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("reading the response to an append: %v", err)
	}
	if err := response.Body.Close(); err != nil {
		t.Fatalf("closing the response to an append: %v", err)
	}
	if response.StatusCode != http.StatusOK {
		t.Fatalf("status of an append = %d, want 200", response.StatusCode)
	}
}

func stackBytes() int64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.StackInuse)
}
