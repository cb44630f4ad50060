package bench

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/sdk"
)

var (
	jobSize  = flag.Int("job-size", 256, "the MiB that a BenchmarkJob* works on, at least 64; a purge has two streams for each")
	jobPairs = flag.Int("job-pairs", 3, "the pairs of measurements in a BenchmarkJob*")
)

// jobRun is a new store and server for one measurement of a background job.
type jobRun struct {
	b       *testing.B
	objects *objects
	server  *process
	client  *sdk.Client
}

// compareJob reports a job's rate behind a store with 40 ms of latency and 80 MB/s per connection, against
// its rate behind the same proxy without limits. Prepare runs without limits, and returns the measurement.
func compareJob(b *testing.B, prepare func(jobRun) (rate func() float64), flags ...string) {
	measure := func(trouble front.Trouble) float64 {
		o := newObjects(b)
		p := startServer(b, b.TempDir(), o.Env(), append([]string{"--objects", o.url, "--snapshot-every", "0", "--segment-size", "64MiB"}, flags...)...)
		defer func() { // The next measurement needs the processors and the disk.
			p.Kill()
			o.Kill()
			for _, dir := range []string{p.dir, o.Dir()} {
				if err := os.RemoveAll(dir); err != nil {
					b.Error(err)
				}
			}
		}()
		rate := prepare(jobRun{b, o, p, p.client(b)})
		o.front.Disturb(trouble)
		return rate()
	}
	for b.Loop() {
		ratios := make([]float64, *jobPairs)
		for i := range ratios {
			limited, free := measure(front.Trouble{Delay: 40 * time.Millisecond, Rate: 80e6}), measure(front.Trouble{})
			ratios[i] = limited / free
			b.Logf("pair %d: %.0f against %.0f a second: %.3f", i+1, limited, free, ratios[i])
		}
		figure(b, median(ratios))
	}
}

func (r jobRun) must(_ any, err error) {
	if r.b.Helper(); err != nil {
		r.b.Fatal(err)
	}
}

// each calls f concurrently with the names of n streams.
func (r jobRun) each(n int, f func(stream string) error) {
	var calls errgroup.Group
	calls.SetLimit(64)
	for i := range n {
		calls.Go(func() error { return f(fmt.Sprint("bench/", i)) })
	}
	r.must(nil, calls.Wait())
}

// archive appends one record to each of n streams, and waits until the bucket has them.
func (r jobRun) archive(n, bytes int) {
	records := []sdk.Record{{Value: r.random(bytes)}}
	r.each(n, func(stream string) error {
		_, err := r.client.Append(r.b.Context(), stream, records, sdk.AppendOptions{Ack: sdk.AckArchive})
		return err
	})
}

func (r jobRun) random(bytes int) []byte {
	data := make([]byte, bytes)
	r.must(rand.NewChaCha8([32]byte{}).Read(data))
	return data
}

// await waits until a counter has reached n.
func (r jobRun) await(metric string, n int) {
	const patience = 5 * time.Minute
	for began := time.Now(); r.server.metric(r.b, metric) < float64(n); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > patience {
			r.b.Fatalf("%s did not reach %d within %v", metric, n, patience)
		}
	}
}

// sinceFirstRead returns the seconds since the first read of a segment. Only the job reads any.
func (r jobRun) sinceFirstRead() float64 {
	reads := front.Only(r.objects.front.Between(time.Time{}, time.Now()), "GET", "streams/")
	if len(reads) == 0 {
		r.b.Fatal("the job has read no segment")
	}
	return time.Since(reads[0].At).Seconds()
}

// job-compaction: the MiB a second at which one shard is compacted. Its records have 1 KiB, and random keys
// that occur four times on average.
func BenchmarkJobCompaction(b *testing.B) {
	compareJob(b, func(r jobRun) func() float64 {
		const stream, perMiB = "bench/compacted", 1 << 10
		lag := func(d time.Duration) *sdk.StreamSettings {
			return &sdk.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(d)}
		}
		r.archive(1, 1) // This creates the namespace.
		r.must(r.client.CreateStream(b.Context(), stream, sdk.CreateOptions{Settings: lag(time.Hour)}))
		keys, values := rand.New(rand.NewPCG(1, 1)), r.random(1<<20)
		for i := range *jobSize {
			records := make([]sdk.Record, perMiB)
			for j := range records {
				records[j] = sdk.Record{Key: fmt.Append(nil, keys.IntN(*jobSize*perMiB/4)), Value: values[j<<10:][:1<<10]}
			}
			var o sdk.AppendOptions
			if i == *jobSize-1 {
				o.Ack = sdk.AckArchive
			}
			r.must(r.client.Append(b.Context(), stream, records, o))
		}
		time.Sleep(time.Second) // The first job must find all records older than the lag.
		return func() float64 {
			r.must(r.client.UpdateStream(sdk.Confirmed(b.Context()), stream, lag(time.Second), 0, 0))
			r.await("varve_compaction_runs_total", 1)
			return float64(*jobSize) / r.sinceFirstRead()
		}
	}, "--shared-below", "0")
}

// job-merge: the MiB a second at which streams with seven segments of 1 MiB and a tiny eighth are merged.
func BenchmarkJobMerge(b *testing.B) {
	compareJob(b, func(r jobRun) func() float64 {
		streams := *jobSize / 7
		for range 7 {
			r.archive(streams, 1<<20)
		}
		return func() float64 {
			r.archive(streams, 1)
			r.await("varve_archive_merged_total", 8*streams)
			return float64(7*streams) / r.sinceFirstRead()
		}
	}, "--shared-below", "0")
}

// job-repack: the MiB a second at which one round indexes and rewrites the packs of 64 streams.
func BenchmarkJobRepack(b *testing.B) {
	compareJob(b, func(r jobRun) func() float64 {
		for range *jobSize / 8 {
			r.archive(64, 128<<10)
		}
		return func() float64 {
			r.must(r.client.PurgeStream(b.Context(), "bench/0", 0)) // This requests a round.
			r.await("varve_compactor_rounds_total", 1)
			written := r.server.metric(b, "varve_compactor_written_bytes_total") / (1 << 20)
			if written == 0 {
				b.Fatal("the round has rewritten no pack")
			}
			return written / r.server.metric(b, "varve_compactor_round_seconds")
		}
	})
}

// job-purge: the streams a second that are deleted and purged. Each has its own segment and manifest.
func BenchmarkJobPurge(b *testing.B) {
	compareJob(b, func(r jobRun) func() float64 {
		streams := 2 * *jobSize
		r.archive(streams, 1)
		return func() float64 {
			began := time.Now()
			r.each(streams, func(stream string) error {
				_, err := r.client.DeleteStream(b.Context(), stream, 0)
				return err
			})
			r.await("varve_gc_purges_total", streams)
			return float64(streams) / time.Since(began).Seconds()
		}
	}, "--shared-below", "0")
}
