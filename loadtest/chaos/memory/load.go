package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	// Kafka clients see the streams of the default namespace.
	namespace = "default"
	written   = namespace + "/written"
	recent    = namespace + "/recent"   // Its records are in the log.
	archived  = namespace + "/archived" // Its records are in the bucket.
	jobs      = namespace + "/jobs"
	keys      = namespace + "/keys"

	storedRecords = 96 // In each stream that is read, and in the table.
	writeRecords  = 3
	// throttlePause is how long a client waits after it was throttled.
	throttlePause = time.Second
)

// load is the clients of one broker.
type load struct {
	options
	address, kafka, admin string

	value []byte // It cannot be compressed.
	batch []byte // Of one write.
}

// tally counts the calls of one kind of client.
type tally struct {
	served, throttled, failed atomic.Int64
	failure                   atomic.Pointer[error] // The first.
}

// startReceiver starts the target of the pushes.
func startReceiver() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
}

func (l *load) records() []sdk.Record {
	records := make([]sdk.Record, writeRecords)
	for i := range records {
		records[i].Value = l.value
	}
	return records
}

// prepare stores what the clients read, and sets up a feed and a push for what they write.
func (l *load) prepare(ctx context.Context, receiver string) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	l.value = make([]byte, l.record)
	_, _ = rand.Read(l.value) // It never fails.
	c, err := sdk.Dial(l.address)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	record := batch.Record{Value: l.value}
	if l.batch, err = new(batch.Codec).Encode([]batch.Record{record, record, record}, batch.None, batch.NoProducer()); err != nil {
		return err
	}
	for stream, ack := range map[string]sdk.Ack{written: sdk.AckQuorum, recent: sdk.AckQuorum, jobs: sdk.AckQuorum, archived: sdk.AckArchive} {
		if _, err := c.CreateStream(ctx, stream, sdk.CreateOptions{Shards: 1}); err != nil {
			return err
		}
		p := c.Producer(stream, sdk.ProducerOptions{Ack: ack})
		for range storedRecords {
			if err := p.AppendAsync(ctx, sdk.Record{Value: l.value}, func(sdk.Position, error) {}); err != nil {
				return err
			}
		}
		if err := p.Close(ctx); err != nil {
			return err
		}
	}
	table, err := c.CreateTable(ctx, keys, sdk.CreateOptions{Shards: 1})
	if err != nil {
		return err
	}
	for i := range storedRecords {
		if _, err := table.Put(ctx, key(i), l.value); err != nil {
			return err
		}
	}
	if _, err := c.CreateFeed(ctx, namespace+"/feed", []string{"written"}); err != nil {
		return err
	}
	_, err = c.Queue(written, "pushed").ConfigurePush(ctx, sdk.PushOptions{URL: receiver, Concurrency: l.clients})
	return err
}

func key(n int) string { return fmt.Sprint("key-", n%storedRecords) }

// run starts all clients at once, and prints what became of their calls.
func (l *load) run(ctx context.Context) (failures error) {
	ctx, cancel := context.WithCancel(ctx) // A deadline would be sent to the broker, and end calls with its errors.
	defer cancel()
	defer time.AfterFunc(l.duration, cancel).Stop()
	tallies := make([]tally, len(kinds))
	var clients sync.WaitGroup
	for i, k := range kinds {
		for n := 0; n < l.clients && l.only.MatchString(k.name); n++ {
			clients.Go(func() { l.repeat(ctx, k, n, &tallies[i]) })
		}
	}
	if l.profile != "" && cluster.Sleep(ctx, l.duration/2) == nil {
		failures = l.saveProfile(ctx)
	}
	clients.Wait()
	fmt.Printf("%-16s %8s %10s %7s\n", "KIND", "SERVED", "THROTTLED", "FAILED")
	for i, k := range kinds {
		if !l.only.MatchString(k.name) {
			continue
		}
		t := &tallies[i]
		fmt.Printf("%-16s %8d %10d %7d\n", k.name, t.served.Load(), t.throttled.Load(), t.failed.Load())
		if failure := t.failure.Load(); failure != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", k.name, *failure))
		}
	}
	return failures
}

// checkRecovery checks that one client of each kind is served after the load, during which some may only be throttled.
func (l *load) checkRecovery(ctx context.Context) (failures error) {
	for _, k := range kinds {
		ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
		var t tally
		var client sync.WaitGroup
		client.Go(func() { l.repeat(ctx, k, l.clients, &t) })
		for t.served.Load() == 0 && ctx.Err() == nil {
			_ = cluster.Sleep(ctx, 10*time.Millisecond) // The loop notices the end.
		}
		cancel()
		client.Wait()
		if t.served.Load() == 0 {
			failures = errors.Join(failures, fmt.Errorf("%s: no call was served after the load", k.name))
		}
	}
	return failures
}

// repeat is one client, with its own connections.
func (l *load) repeat(ctx context.Context, k kind, number int, t *tally) {
	c := &client{load: l, number: number, tally: t, http: &http.Client{Transport: new(http.Transport)}}
	defer c.http.CloseIdleConnections()
	var err error
	if c.sdk, err = sdk.Dial(l.address); err != nil {
		t.failure.CompareAndSwap(nil, &err)
		return
	}
	defer func() { _ = c.sdk.Close() }()
	for {
		err := k.call(c, ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			continue
		case errors.Is(err, sdk.ErrThrottled):
			t.throttled.Add(1)
		default:
			t.failed.Add(1)
			t.failure.CompareAndSwap(nil, &err)
		}
		_ = cluster.Sleep(ctx, throttlePause) // The next call notices the end.
	}
}

func (l *load) saveProfile(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+l.admin+"/debug/pprof/heap", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	profile, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	return os.WriteFile(l.profile, profile, 0o600)
}
