package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/varve-io/varve/sdk"
)

// kind is one kind of client. Its call counts what it was served.
type kind struct {
	name string
	call func(*client, context.Context) error
}

var kinds = []kind{
	{"append", (*client).append},
	{"producer", (*client).produce},
	{"transaction", (*client).transact},
	{"read-log", func(c *client, ctx context.Context) error { return drain(c, c.sdk.Read(ctx, recent, sdk.FromStart())) }},
	{"read-archive", func(c *client, ctx context.Context) error {
		return drain(c, c.sdk.Read(ctx, archived, sdk.FromStart()))
	}},
	{"read-json", (*client).readJSON},
	{"group", (*client).consume},
	{"queue", (*client).receive},
	{"http-append", (*client).post},
	{"http-read", func(c *client, ctx context.Context) error { return c.get(ctx, archived+"?offset=-1") }},
	{"http-sse", func(c *client, ctx context.Context) error { return c.get(ctx, recent+"?offset=-1&live=sse") }},
	{"kafka-produce", (*client).produceKafka},
	{"kafka-fetch", (*client).fetchKafka},
	{"table-put", onTable((*client).put)},
	{"table-get", onTable((*client).getKey)},
	{"table-list", onTable(func(c *client, ctx context.Context) error { return drain(c, c.table.List(ctx, "")) })},
	{"table-watch", onTable(func(c *client, ctx context.Context) error {
		return drain(c, c.table.Watch(ctx, sdk.WatchOptions{Current: true}))
	})},
	{"list-streams", func(c *client, ctx context.Context) error { return drain(c, c.sdk.Streams(ctx, namespace, "")) }},
}

// client is the state of one client. The SDK repeats throttled calls itself, so those are mostly not counted.
type client struct {
	*load
	number int
	tally  *tally
	sdk    *sdk.Client
	http   *http.Client
	table  *sdk.Table
}

// count counts a call that has succeeded.
func (c *client) count(err error) error {
	if err == nil {
		c.tally.served.Add(1)
	}
	return err
}

func drain[T any](c *client, results iter.Seq2[T, error]) error {
	for _, err := range results {
		if c.count(err) != nil {
			return err
		}
	}
	return nil
}

func (c *client) append(ctx context.Context) error {
	_, err := c.sdk.Append(ctx, written, c.records())
	return c.count(err)
}

func (c *client) produce(ctx context.Context) error {
	p := c.sdk.Producer(written)
	for _, r := range c.records() {
		if err := p.AppendAsync(ctx, r, func(_ sdk.Position, err error) { _ = c.count(err) }); err != nil {
			return errors.Join(err, p.Close(ctx))
		}
	}
	return p.Close(ctx)
}

func (c *client) transact(ctx context.Context) error {
	return c.count(c.sdk.Transact(ctx, func(tx *sdk.Tx) error { return tx.Append(ctx, jobs, c.records()...) }))
}

func (c *client) consume(ctx context.Context) error {
	return drain(c, c.sdk.Group(recent, fmt.Sprint("group-", c.number), sdk.GroupOptions{Start: sdk.FromStart()}).Records(ctx))
}

func (c *client) receive(ctx context.Context) error {
	q := c.sdk.Queue(jobs, fmt.Sprint("queue-", c.number))
	received, err := q.Receive(ctx, 10, throttlePause)
	if err != nil || len(received) == 0 {
		return err
	}
	return c.count(q.Ack(ctx, received...))
}

func onTable(call func(*client, context.Context) error) func(*client, context.Context) error {
	return func(c *client, ctx context.Context) (err error) {
		if c.table == nil {
			if c.table, err = c.sdk.Table(ctx, keys); err != nil {
				return err
			}
		}
		return call(c, ctx)
	}
}

func (c *client) put(ctx context.Context) error {
	_, err := c.table.Put(ctx, key(c.number), c.value)
	return c.count(err)
}

func (c *client) getKey(ctx context.Context) error {
	_, err := c.table.Get(ctx, key(c.number))
	return c.count(err)
}

func (c *client) readJSON(ctx context.Context) error {
	body := fmt.Sprintf(`{"stream":%q,"fromStart":true}`, recent)
	return c.send(ctx, http.MethodPost, "/varve.v1.StreamService/Read", "application/json", strings.NewReader(body))
}

func (c *client) post(ctx context.Context) error {
	return c.send(ctx, http.MethodPost, "/v1/stream/"+written, "application/octet-stream", bytes.NewReader(c.value))
}

func (c *client) get(ctx context.Context, path string) error {
	return c.send(ctx, http.MethodGet, "/v1/stream/"+path, "", nil)
}

// send makes an HTTP request, and reads the whole response.
func (c *client) send(ctx context.Context, method, path, contentType string, body io.Reader) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.address+path, body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", contentType)
	response, err := c.http.Do(request)
	if err != nil {
		return throttledIfCut(err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusTooManyRequests {
		return sdk.ErrThrottled
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 500)) // The status says enough without it.
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	if response.Header.Get("Content-Type") != "text/event-stream" {
		_, err = io.Copy(io.Discard, response.Body)
		return c.count(throttledIfCut(err))
	}
	for { // An SSE response that ends asks the client to try again.
		if _, err := io.CopyN(io.Discard, response.Body, int64(c.record)); c.count(err) != nil {
			return throttledIfCut(err)
		}
	}
}

// throttledIfCut treats a closed connection as throttling. A broker whose memory is full disconnects slow
// clients, and Kafka has no other way to refuse a request that was not read.
func throttledIfCut(err error) error {
	for _, cut := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed} {
		if errors.Is(err, cut) {
			return sdk.ErrThrottled
		}
	}
	return err
}
