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
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/sdk"
)

var tableTurn = flag.Duration("table-turn", 3*time.Second, "length of one measurement of BenchmarkTable")

const (
	tableCallers = 64
	tableKeys    = 10_000
	tableValue   = 128
	tablePairs   = 6
)

// keyCall is a put or a get of one system.
type keyCall func(ctx context.Context, key string) error

// BenchmarkTable gives the rows table-puts and table-gets: operations a second of 64
// callers that share one client, on a table of one shard and on a NATS KV bucket with
// sync_interval "always". Each has three nodes.
func BenchmarkTable(b *testing.B) {
	keys := make([]string, tableKeys)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%012d", i)
	}
	value := make([]byte, tableValue)
	ourPut, ourGet := startTable(b, value)
	theirPut, theirGet := startBucket(b, value)
	for _, put := range []keyCall{ourPut, theirPut} {
		var next atomic.Int64
		callAll(b, func() (bool, error) {
			i := next.Add(1) - 1
			if i >= tableKeys {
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
			return time.Since(began) < *tableTurn, call(b.Context(), keys[rand.IntN(tableKeys)])
		})
		return float64(done.Load()) / time.Since(began).Seconds()
	}
	compare := func(name string, ours, theirs keyCall) {
		ourRate := func() float64 { return rate(ours) }
		theirRate := func() float64 { return rate(theirs) }
		pairs.Report(b, name, pairs.Measure(b, tablePairs, ourRate, theirRate))
	}
	for b.Loop() {
		compare("puts", ourPut, theirPut)
		compare("gets", ourGet, theirGet)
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

func startTable(b *testing.B, value []byte) (put, get keyCall) {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx := b.Context()
	binary, err := server.TestBinary()
	check(err)
	c, err := cluster.New(ctx, cluster.Setting{
		Programs: cluster.Programs{Varve: binary}, Dir: b.TempDir(), Objects: "dir://" + b.TempDir(), Brokers: 3,
		Defaults: true, RealDisks: true, RealNetwork: true, RealClocks: true,
	})
	check(err)
	closeAtEnd(b, c.Close)
	check(c.Start(ctx))
	client, err := sdk.Dial(c.Servers)
	check(err)
	closeAtEnd(b, client.Close)
	_, err = client.CreateNamespace(ctx, "bench", nil, "")
	check(err)
	table, err := client.CreateTable(ctx, "bench/table")
	check(err)
	put = func(ctx context.Context, key string) error {
		_, err := table.Put(ctx, key, value)
		return err
	}
	return put, func(ctx context.Context, key string) error {
		_, err := table.Get(ctx, key)
		return err
	}
}

func startBucket(b *testing.B, value []byte) (put, get keyCall) {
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
	put = func(ctx context.Context, key string) error {
		_, err := kv.Put(ctx, key, value)
		return err
	}
	return put, func(ctx context.Context, key string) error {
		_, err := kv.Get(ctx, key)
		return err
	}
}
