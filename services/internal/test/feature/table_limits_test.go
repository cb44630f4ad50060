package feature_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/table"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// shardList is a host that leads several shards, by their numbers.
type shardList struct {
	*fakeShard
	shards []table.Shard
}

func (h shardList) Lead(_ context.Context, id meta.ShardID) (table.Shard, error) {
	return h.shards[id.Shard], nil
}

// share gives the shards one service with a memory limit.
func share(memory int64, fakes []*fakeShard, shards ...table.Shard) {
	service := table.New(table.Options{Host: shardList{fakes[0], shards}, Now: time.Now, Views: fakes[0].codec.Views, Memory: memory})
	for i, s := range fakes {
		s.service, s.config.ID.Shard = service, uint32(i)
	}
}

func TestRequestIDsCountTowardTheMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, other := newFakeShard(t), newFakeShard(t)
		share(1<<20, []*fakeShard{busy, other}, busy, other)
		sent := 0
		throttled := func(s *fakeShard, writes int) bool {
			for range writes / 1000 {
				ops := make([]table.Op, 1000)
				for i := range ops {
					sent++
					ops[i] = table.Op{Kind: table.Put, Key: []byte("k"), RequestID: fmt.Sprint(sent)}
				}
				if errors.As(s.run(ops...)[0].Err, new(*meta.Throttled)) {
					return true
				}
			}
			return false
		}
		if !throttled(busy, 11_000) {
			t.Error("a shard remembers 11,000 ids in 1 MiB")
		}
		if throttled(other, 1000) {
			t.Error("the ids of one shard stop the writes to another")
		}
		time.Sleep(time.Hour)
		busy.run(get("k"))
		if throttled(other, 7000) {
			t.Error("the expired ids of a shard that is only read still count")
		}
	})
}

// Rows: V6
func TestANamespaceLeavesMemoryForTheTablesOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory = 6 << 20
		greedy, other := newFakeShard(t), newFakeShard(t)
		other.config.ID.Stream.Namespace = "other"
		share(memory, []*fakeShard{greedy, other}, greedy, other)
		// grow appends keys until the index is given up, or has the given number.
		grow := func(s *fakeShard, keys int) (n int) {
			for ; n < keys; n += 2000 {
				s.append(keyRecords(n, n+2000)...)
				if _, err := s.service.Execute(t.Context(), new(s.config), []table.Op{get("absent")}); err != nil {
					break
				}
			}
			return n
		}
		put := func(s *fakeShard) error { return s.run(table.Op{Kind: table.Put, Key: []byte("new")})[0].Err }
		const nearlyTwice, overTheMargin = 156_000, 18_000
		if n := grow(greedy, nearlyTwice); n != nearlyTwice || !errors.Is(put(greedy), table.ErrFull) {
			t.Fatalf("the first namespace has %d keys, want %d and no space for a put", n, nearlyTwice)
		}
		if n := grow(other, overTheMargin); n != overTheMargin {
			t.Fatalf("the index of the second namespace was given up at %d keys, want %d", n, overTheMargin)
		}
		if err := put(other); err != nil {
			t.Errorf("a put in the second namespace: %v", err)
		}
	})
}

func TestPlainAppendsCannotAddRequestIDsWithoutBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		share(1<<20, []*fakeShard{s}, s)
		records := make([]batch.Record, 20_000)
		for i := range records {
			records[i] = batch.Record{Key: []byte("k"), Value: []byte("v"), Headers: []batch.Header{{Key: meta.RequestHeader, Value: fmt.Appendf(nil, "%016dcontents1", i)}}}
		}
		s.append(records...)
		if _, err := s.service.Execute(t.Context(), new(s.config), []table.Op{get("k")}); !errors.Is(err, table.ErrFull) {
			t.Errorf("error = %v, want that the table is full", err)
		}
		time.Sleep(time.Hour)
		s.holds("k=v")
	})
}

// sparseShard has a long gap after its records, in which a read waits.
type sparseShard struct {
	*fakeShard
	resume chan struct{}
}

func (s sparseShard) Open(context.Context) (table.Cursor, error) { return s, nil }

func (s sparseShard) Read(ctx context.Context, from meta.Offset, maxBytes int) (reader.Page, error) {
	if from > 0 {
		<-s.resume
	}
	return s.fakeShard.Read(ctx, from, maxBytes)
}

func TestV6_ConcurrentBuildsShareTheMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory = 32 << 20
		var fakes []*fakeShard
		var shards []table.Shard
		resume := make(chan struct{})
		for range 8 {
			s := newFakeShard(t)
			s.append(keyRecords(0, 9000)...)
			s.tail = 1 << 30
			fakes, shards = append(fakes, s), append(shards, sparseShard{s, resume})
		}
		share(memory, fakes, shards...)
		heap := func() int64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		before := heap()
		var gets sync.WaitGroup
		for _, s := range fakes {
			gets.Go(func() { s.run(get("absent")) })
		}
		synctest.Wait()
		if grown := heap() - before; grown > 2*memory {
			t.Errorf("the builds took %d MiB, but the limit is %d MiB", grown>>20, memory>>20)
		}
		close(resume)
		gets.Wait()
	})
}
