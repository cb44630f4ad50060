package bench

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// walRig is a log in commit mode on a real disk whose files have all been written
// before, as those of a log that has run for a while have.
type walRig struct {
	b      *testing.B
	log    *wal.Log
	groups []int // bytes of each sync since the last take
}

const walBudget = 3 << 30

func newWAL(b *testing.B) *walRig {
	r := &walRig{b: b}
	log, err := wal.Open(b.Context(), wal.Options{
		FS: vfs.OS(), Dir: b.TempDir(), Cluster: meta.ClusterID{1}, Broker: "bench", Budget: walBudget,
		Events: wal.Events{Synced: func(bytes int, _ time.Duration) { r.groups = append(r.groups, bytes) }},
	})
	if err != nil {
		b.Fatal(err)
	}
	r.log = log
	b.Cleanup(log.Kill)
	a := r.appenders(16, 4, 64<<10)
	a.run(pairs.Size(1<<30, 4<<20) / (64 << 10))
	r.recycle(a)
	return r
}

// recycle gives every file its next life.
func (r *walRig) recycle(a *appenders) {
	for _, s := range a.shards {
		_, end := r.log.Bounds(s)
		r.log.Drop(s, end)
	}
	err := r.log.Checkpoint(r.b.Context(), func(yield func(wal.ShardNumber, []byte) bool) {
		for _, t := range a.shards {
			yield(t, nil)
		}
	})
	if err != nil {
		r.b.Fatal(err)
	}
	r.groups = r.groups[:0]
}

// appenders write batches of one size, each with some of them on their way.
type appenders struct {
	r       *walRig
	shards  []wal.ShardNumber
	next    []meta.LSN
	flight  int
	payload []byte
	sum     uint32 // of payload: the log is told, as the one that a batch carries was checked on arrival
}

func (r *walRig) appenders(shards, inFlight, size int) *appenders {
	a := &appenders{r: r, flight: inFlight, payload: make([]byte, size), next: make([]meta.LSN, shards)}
	if size >= 32<<10 { // below, the broker doesn't tell either
		a.sum = crc.Sum(a.payload)
	}
	for i := range shards {
		n, err := r.log.Bind(meta.ShardID{Stream: meta.StreamName{Namespace: "bench", Name: "wal"}, Incarnation: 1, Shard: uint32(i)})
		if err != nil {
			r.b.Fatal(err)
		}
		_, a.next[i] = r.log.Bounds(n)
		a.shards = append(a.shards, n)
	}
	return a
}

// run writes that many batches, over all shards, and returns how long that took
// until the last one was acknowledged.
func (a *appenders) run(batches int) time.Duration {
	ctx := context.Background()
	var wg sync.WaitGroup
	start := time.Now()
	for i, n := range a.shards {
		wg.Go(func() {
			free := make(chan *wal.Write, a.flight)
			for range a.flight {
				w := &wal.Write{Shard: n, Records: make([]wal.Record, 1)}
				w.Done = func(err error) {
					if err != nil {
						a.r.b.Error(err)
					}
					free <- w
				}
				free <- w
			}
			for range batches / len(a.shards) {
				w := <-free
				release, err := a.r.log.Reserve(ctx, int64(len(a.payload))+entry.HeaderSize)
				if err != nil {
					a.r.b.Error(err)
					return
				}
				w.Records[0] = wal.Record{Kind: wal.Entry, Entry: entry.Entry{Payload: a.payload, PayloadSum: a.sum,
					Header: entry.Header{Kind: entry.Batch, Level: entry.Level, LSN: a.next[i]}}}
				a.next[i]++
				err = a.r.log.Append(w)
				release()
				if err != nil {
					a.r.b.Error(err)
					return
				}
			}
			for range a.flight {
				<-free
			}
		})
	}
	wg.Wait()
	return time.Since(start)
}

// raw is a file that was written before.
type raw struct {
	b    *testing.B
	f    vfs.File
	size int64
	at   int64
	buf  []byte
}

func newRaw(b *testing.B, size int64) *raw {
	f, err := vfs.OS().Create(filepath.Join(b.TempDir(), "raw"))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = f.Close() })
	r := &raw{b: b, f: f, size: size, buf: make([]byte, 16<<20)}
	for i := range r.buf {
		r.buf[i] = byte(i)
	}
	for at := int64(0); at < size; at += 1 << 20 {
		if _, err := f.WriteAt(r.buf[:1<<20], at); err != nil {
			b.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		b.Fatal(err)
	}
	return r
}

// sync writes one group and makes it durable.
func (r *raw) sync(bytes int) {
	if r.at+int64(bytes) > r.size {
		r.at = 0
	}
	for left := bytes; left > 0; {
		n := min(left, len(r.buf))
		if _, err := r.f.WriteAt(r.buf[:n], r.at); err != nil {
			r.b.Fatal(err)
		}
		r.at += int64(n)
		left -= n
	}
	r.at = (r.at + 4095) &^ 4095
	if err := r.f.Sync(); err != nil {
		r.b.Fatal(err)
	}
}

// batchesOfShards are the appenders of wal-bytes: 16 shards with batches of 64 KiB, three of
// each on their way, so that what is acknowledged doesn't leave the log without work.
func (r *walRig) batchesOfShards() *appenders { return r.appenders(16, 3, 64<<10) }

// wal-bytes: 64 KiB batches of 16 shards against a bare loop that writes and syncs the
// same groups.
func BenchmarkWALBytes(b *testing.B) {
	total := pairs.Size(512<<20, 4<<20)
	r, f := newWAL(b), newRaw(b, int64(total))
	a := r.batchesOfShards()
	for b.Loop() {
		var groups []int
		report(b, func() float64 {
			took := a.run(total / len(a.payload))
			groups = append(groups[:0], r.groups...)
			r.recycle(a)
			return float64(total) / took.Seconds()
		}, func() float64 {
			start := time.Now()
			for _, n := range groups {
				f.sync(n)
			}
			return float64(total) / time.Since(start).Seconds()
		})
	}
}
