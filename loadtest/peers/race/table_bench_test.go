package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/nats"
)

var tableTurn = flag.Duration("table-turn", 3*time.Second, "length of one measurement of BenchmarkTable")

const (
	tableCallers = 64
	tableKeys    = 10_000
	tableValue   = 128
	tablePairs   = 6
)

// keyCall is a put of one system.
type keyCall func(ctx context.Context, key string) error

// BenchmarkTable gives the row table-puts: puts a second of 64
// callers that share one client, on a table of one shard and on a NATS KV bucket with
// sync_interval "always". Each has three nodes.
func BenchmarkTable(b *testing.B) {
	keys := make([]string, pairs.Size(tableKeys, 100))
	turn := pairs.Size(*tableTurn, 100*time.Millisecond)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%012d", i)
	}
	value := make([]byte, tableValue)
	ourPut := startTable(b, value)
	theirPut := startBucket(b, value)
	for _, put := range []keyCall{ourPut, theirPut} {
		var next atomic.Int64
		callAll(b, func() (bool, error) {
			i := next.Add(1) - 1
			if i >= int64(len(keys)) {
				return false, nil
			}
			return true, put(b.Context(), keys[i])
		})
	}
	rate := func(call keyCall) float64 {
		var done atomic.Int64
		began := time.Now()
		callAll(b, func() (bool, error) {
			defer done.Add(1)
			return time.Since(began) < turn, call(b.Context(), keys[rand.IntN(len(keys))])
		})
		return float64(done.Load()) / time.Since(began).Seconds()
	}
	ours := func() float64 { return rate(ourPut) }
	theirs := func() float64 { return rate(theirPut) }
	for b.Loop() {
		pairs.Report(b, "puts", pairs.Measure(b, tablePairs, ours, theirs))
	}
}

// callAll has every caller repeat step until it returns false.
func callAll(b *testing.B, step func() (more bool, err error)) {
	var callers errgroup.Group
	for range tableCallers {
		callers.Go(func() (err error) {
			for more := true; more && err == nil; {
				more, err = step()
			}
			return err
		})
	}
	if err := callers.Wait(); err != nil {
		b.Fatal(err)
	}
}

func closeAtEnd(b *testing.B, stop func() error) {
	b.Cleanup(func() {
		if err := stop(); err != nil {
			b.Error(err)
		}
	})
}

func startTable(b *testing.B, value []byte) keyCall {
	table, err := startBenchCluster(b).CreateTable(b.Context(), "bench/table")
	mustSucceed(b, err)
	return func(ctx context.Context, key string) error {
		_, err := table.Put(ctx, key, value)
		return err
	}
}

func startBucket(b *testing.B, value []byte) keyCall {
	system, err := nats.Start(b.Context(), peers.Options{Dir: filepath.Join(b.TempDir(), "nats"), Nodes: 3, Fsync: true}, nats.Async)
	if err != nil {
		b.Fatal(err)
	}
	closeAtEnd(b, system.Close)
	kv, disconnect, err := system.KeyValue(b.Context(), "table")
	if err != nil {
		b.Fatal(err)
	}
	closeAtEnd(b, disconnect)
	return func(ctx context.Context, key string) error {
		_, err := kv.Put(ctx, key, value)
		return err
	}
}
