//go:build web && system

package web

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// BenchmarkHTTPDelivery measures the row http-sse-p99: the p99 of the time from the start of an append
// until each of 1,000 SSE readers has the record, against the reference server on disk. That server
// commits an access time for every reader that it wakes.
func BenchmarkHTTPDelivery(b *testing.B) { compareDelivery(b, startReference(b, b.TempDir())) }

// compareDelivery reports the ratios of the p99 in Varve's turn to that in another server's. All readers wait for
// the same append, and a turn has few appends, so its p99 is about the time of the slowest one.
func compareDelivery(b *testing.B, other contender) {
	readers := pairs.Size(1000, 10)
	p99Of := func(c contender) func() float64 {
		c.createStreams(b, 1)
		a := newAudience(b, c, 1, readers)
		a.run(b) // This warms the server up.
		return func() float64 {
			delays := a.run(b)
			slices.Sort(delays)
			b.Logf("%s: %d appends, p50 %v", c.name, len(delays)/readers, delays[len(delays)/2])
			return delays[len(delays)*99/100].Seconds()
		}
	}
	ours, theirs := p99Of(startVarve(b)), p99Of(other)
	for b.Loop() {
		pairs.Report(b, pairs.Figure, pairs.Measure(b, turns, ours, theirs))
	}
}

// An audience is the SSE readers of one server. Each has an HTTP/1.1 connection of its own.
type audience struct {
	server    contender
	perStream int
	events    chan event
	close     func()
}

// An event is a record that a reader has received, or the error that ended the reader.
type event struct {
	reader int
	record []byte
	at     time.Time
	err    error
}

// newAudience spreads readers evenly over streams, and returns when all are at the tail.
func newAudience(b *testing.B, c contender, streams, readers int) *audience {
	ctx, cancel := context.WithCancel(b.Context())
	var reading sync.WaitGroup
	a := &audience{server: c, perStream: readers / streams, events: make(chan event, readers)}
	a.close = func() {
		cancel()
		reading.Wait()
	}
	b.Cleanup(a.close)
	// Compression is off so that all servers send the same bytes.
	client := &http.Client{Transport: &http.Transport{DisableCompression: true, ResponseHeaderTimeout: requestLimit}}
	for reader := range readers {
		send := func(e event) {
			e.reader, e.at = reader, time.Now()
			select {
			case a.events <- e:
			case <-ctx.Done():
			}
		}
		url := "http://" + c.address + streamPath(reader%streams) + "?offset=now&live=sse"
		reading.Go(func() {
			send(event{err: followStream(ctx, client, url, func(record []byte) { send(event{record: record}) })})
		})
		a.expect(b, 1, nil)
	}
	return a
}

// followStream calls received with nil after the first control event, and then with the data of
// each data event. It always ends with an error.
func followStream(ctx context.Context, client *http.Client, url string, received func([]byte)) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if err := expectStatus(response, http.StatusOK); err != nil {
		return err
	}
	var data []byte
	isData, started := false, false
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		name, value, _ := bytes.Cut(lines.Bytes(), []byte(":"))
		switch value = bytes.TrimPrefix(value, []byte(" ")); {
		case string(name) == "event":
			isData = string(value) == "data"
		case string(name) == "data" && isData:
			data = append(data, value...)
		case len(lines.Bytes()) == 0:
			if isData || !started {
				received(data)
			}
			data, isData, started = nil, false, true
		}
	}
	return fmt.Errorf("the event stream ended (read error: %v)", lines.Err())
}

// expect waits until count different readers have received a record, and returns when each did.
func (a *audience) expect(b *testing.B, count int, record []byte) map[int]time.Time {
	arrivals, timeout := make(map[int]time.Time, count), time.After(requestLimit)
	for len(arrivals) < count {
		select {
		case e := <-a.events:
			if _, repeated := arrivals[e.reader]; e.err != nil {
				b.Fatalf("%s: reader %d: %v", a.server.name, e.reader, e.err)
			} else if repeated || !bytes.Equal(e.record, record) {
				b.Fatalf("%s: reader %d received %q, want %q once", a.server.name, e.reader, e.record, record)
			}
			arrivals[e.reader] = e.at
		case <-timeout:
			b.Fatalf("%s: %d readers received an event, want %d", a.server.name, len(arrivals), count)
		}
	}
	return arrivals
}

// deliver appends a new record, and returns the time until each reader of the stream had it.
func (a *audience) deliver(b *testing.B, w *writer, stream int) (delays []time.Duration) {
	record := make([]byte, recordSize)
	randomize(record)
	began := time.Now()
	check(b, w.append(stream, record))
	for _, at := range a.expect(b, a.perStream, record) {
		delays = append(delays, at.Sub(began))
	}
	return delays
}

// run delivers records of stream 0 for one turn, and at least one. An append starts only after all
// readers have the previous record, so a slow server is not charged for a queue.
func (a *audience) run(b *testing.B) (delays []time.Duration) {
	const pause = 10 * time.Millisecond // The server can finish its work on the previous record.
	w := dialWriter(b, a.server)
	defer w.close()
	for began := time.Now(); time.Since(began) < turnTime(); time.Sleep(pause) {
		delays = append(delays, a.deliver(b, w, 0)...)
	}
	return delays
}
