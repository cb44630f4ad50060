//go:build web && system

package web

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
)

const (
	recordSize = 256
	recordType = "text/plain"

	appendStreams     = 100
	appendConnections = 64

	// The servers take turns, so that whatever else the machine does affects all of them.
	turns = 10
)

func turnTime() time.Duration { return pairs.Size(time.Second, 100*time.Millisecond) }

// BenchmarkHTTPAppend measures the row http-append: the rate of appends, against a bare handler.
// Varve syncs each append before it answers, so the ratio depends on the disk as well as on the processors.
func BenchmarkHTTPAppend(b *testing.B) { compareAppends(b, startBare(b)) }

// compareAppends reports the ratios of Varve's rate to that of another server.
func compareAppends(b *testing.B, other contender) {
	subject, baseline := newAppendLoad(b, startVarve(b)), newAppendLoad(b, other)
	for range 2 { // This opens the streams and warms up the JavaScript compiler.
		subject.run(b)
		baseline.run(b)
	}
	for b.Loop() {
		ours := func() float64 { return subject.run(b) }
		theirs := func() float64 { return baseline.run(b) }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, turns, ours, theirs))
	}
	subject.verify(b)
	baseline.verify(b)
}

// An appendLoad appends to the streams of one server, and remembers what was acknowledged.
type appendLoad struct {
	server       contender
	acknowledged [appendStreams]struct{ count, checksums atomic.Uint64 }
}

func newAppendLoad(b *testing.B, c contender) *appendLoad {
	if !c.bare {
		c.createStreams(b, appendStreams)
	}
	return &appendLoad{server: c}
}

// run keeps one request in flight on each connection for one turn, and returns appends per second.
// The requests go to the streams in rotation.
func (l *appendLoad) run(b *testing.B) float64 {
	writers := make([]*writer, appendConnections)
	for i := range writers {
		writers[i] = dialWriter(b, l.server)
		defer writers[i].close()
	}
	var sent atomic.Int64
	var group errgroup.Group
	began, turn := time.Now(), turnTime()
	for _, w := range writers {
		group.Go(func() error {
			for record := make([]byte, recordSize); time.Since(began) < turn; {
				stream := int(sent.Add(1) % appendStreams)
				randomize(record)
				if err := w.append(stream, record); err != nil {
					return err
				}
				l.acknowledged[stream].count.Add(1)
				l.acknowledged[stream].checksums.Add(uint64(crc32.ChecksumIEEE(record)))
			}
			return nil
		})
	}
	check(b, group.Wait())
	return float64(sent.Load()) / time.Since(began).Seconds()
}

// verify checks that each stream holds exactly the acknowledged records.
func (l *appendLoad) verify(b *testing.B) {
	if l.server.bare {
		return
	}
	for stream := range l.acknowledged {
		var count, checksums uint64
		for record := range slices.Chunk(l.server.readStream(b, stream), recordSize) {
			count, checksums = count+1, checksums+uint64(crc32.ChecksumIEEE(record))
		}
		if want := &l.acknowledged[stream]; count != want.count.Load() || checksums != want.checksums.Load() {
			b.Fatalf("%s: stream %d has %d records with checksum %x, want %d with %x", l.server.name, stream, count, checksums, want.count.Load(), want.checksums.Load())
		}
	}
}

// randomize fills a record with random hex digits.
func randomize(record []byte) {
	var raw [recordSize / 2]byte
	var bits uint64
	for i := range raw {
		if bits >>= 8; i%8 == 0 {
			bits = rand.Uint64()
		}
		raw[i] = byte(bits)
	}
	hex.Encode(record, raw[:])
}

// A writer appends over one HTTP/1.1 connection. It does not use http.Client, which takes more
// processor time than a bare handler and would hide the difference between two servers.
type writer struct {
	server    contender
	conn      net.Conn
	responses *bufio.Reader
	request   []byte
	offsets   map[int]string // The last offset that each stream returned.
}

func dialWriter(b *testing.B, c contender) *writer {
	conn, err := net.DialTimeout("tcp", c.address, requestLimit)
	check(b, err)
	check(b, conn.SetDeadline(time.Now().Add(requestLimit)))
	return &writer{server: c, conn: conn, responses: bufio.NewReader(conn), offsets: map[int]string{}}
}

func (w *writer) close() { _ = w.conn.Close() }

// append sends one record, and checks the status and the offset of the response.
func (w *writer) append(stream int, record []byte) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: append to stream %d: %w", w.server.name, stream, err)
		}
	}()
	w.request = fmt.Appendf(w.request[:0], "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s",
		streamPath(stream), w.server.address, recordType, len(record), record)
	if _, err := w.conn.Write(w.request); err != nil {
		return err
	}
	response, err := http.ReadResponse(w.responses, nil)
	if err != nil {
		return err
	}
	if err := expectStatus(response, http.StatusNoContent); err != nil {
		return err
	}
	offset := response.Header.Get("Stream-Next-Offset")
	if last := w.offsets[stream]; offset <= last && !w.server.bare {
		return fmt.Errorf("the next offset is %q, want one after %q", offset, last)
	}
	w.offsets[stream] = offset
	return nil
}
