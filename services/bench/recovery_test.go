package bench

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// counting is a replayer that does as little as one can.
type counting struct {
	entries, total int
	done           time.Time // when the last one came
}

func (*counting) Section(wal.ShardNumber, meta.ShardID, []byte) error { return nil }
func (*counting) Bound(wal.ShardNumber, meta.ShardID) error           { return nil }
func (*counting) Broken(wal.ShardNumber, error) error                 { return nil }
func (c *counting) Record(wal.ShardNumber, wal.Record) error {
	if c.entries++; c.entries == c.total {
		c.done = time.Now()
	}
	return nil
}

// recovery: a start after SIGKILL on 1 GiB of 64 KiB frames that no checkpoint covers
// and that ends in the middle of a file, from Open's call to the last entry that it replays,
// against reading the same files; both from the page cache.
func BenchmarkRecovery(b *testing.B) {
	const size = 64 << 10
	total := pairs.Size(1<<30+32<<20, 4<<20)
	counter := &counting{total: total / size}
	o := wal.Options{FS: vfs.OS(), Dir: b.TempDir(), Cluster: meta.ClusterID{1}, Broker: "bench", Budget: 2 << 30, Replay: counter}
	log, err := wal.Open(b.Context(), o)
	if err != nil {
		b.Fatal(err)
	}
	r := &walRig{b: b, log: log}
	r.appenders(16, 4, size).run(total / size)
	log.Kill()
	buf := make([]byte, 1<<20)
	for b.Loop() {
		report(b, func() float64 {
			counter.entries = 0
			start := time.Now()
			log, err := wal.Open(b.Context(), o)
			if err != nil {
				b.Fatal(err)
			}
			log.Kill()
			if counter.entries != total/size {
				b.Fatalf("%d entries came back, of %d", counter.entries, total/size)
			}
			return float64(total) / counter.done.Sub(start).Seconds()
		}, func() float64 {
			bytes := int64(0)
			start := time.Now()
			files, err := filepath.Glob(filepath.Join(o.Dir, "wal", "*.log"))
			if err != nil || len(files) == 0 {
				b.Fatalf("%d log files: %v", len(files), err)
			}
			for _, name := range files {
				f, err := os.Open(name)
				if err != nil {
					b.Fatal(err)
				}
				for err == nil {
					var n int
					n, err = f.Read(buf)
					bytes += int64(n)
				}
				if err != io.EOF {
					b.Fatal(err)
				}
				_ = f.Close() // only read
			}
			return float64(bytes) / time.Since(start).Seconds()
		})
	}
}
