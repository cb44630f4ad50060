package bench

import (
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/sdk"
)

// cold-scan: the server sends what it reads from the bucket.
func BenchmarkColdScan(b *testing.B) { coldScan(b, true, 4, 8<<20, nil, sdk.Relayed()) }

// cold-plain: the client takes the blocks from the server as they are stored.
func BenchmarkColdPlain(b *testing.B) { coldScan(b, true, 4, 16<<20, nil) }

// cold-presigned: the client takes them from the bucket.
func BenchmarkColdPresigned(b *testing.B) { coldScan(b, false, 8, 8<<20, []string{"--direct-reads"}) }

// coldScan reads a stream that lies in a real MinIO, whole, through the SDK from a server
// whose cache holds none of its beginning, against a client of another make that only gets
// the same bytes, as many ranges at once as the SDK does, and as long as the store is asked for.
func coldScan(b *testing.B, served bool, atOnce int, length int64, args []string, o ...sdk.ReadOption) {
	const size, total, name = 1 << 10, 2 << 30, "bench" // long enough for its beginning and its end to count little
	store, err := minio.Start(b.Context(), minio.Options{Dir: b.TempDir(), AccessKey: "benchmark", SecretKey: "benchmark"})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(store.Kill)
	if err := store.MakeBucket(b.Context(), name); err != nil {
		b.Fatal(err)
	}
	dir, env := b.TempDir(), []string{"AWS_ACCESS_KEY_ID=benchmark", "AWS_SECRET_ACCESS_KEY=benchmark"}
	args = append(args, "--objects", "s3://"+name+"?endpoint="+store.Endpoint()+"&region="+minio.Region, "--segment-size", "64MiB", "--cache-memory", "64MiB", "--cache-disk", "0", "--shared-below", "0")
	p := startServer(b, dir, env, args...)
	produce(b, p.client(b), "bench/cold", total/size, size, sdk.ProducerOptions{})
	last := p.client(b).Producer("bench/cold", sdk.ProducerOptions{Ack: sdk.AckArchive})
	if _, err := last.Append(b.Context(), sdk.Record{Value: make([]byte, size)}); err != nil {
		b.Fatal(err)
	}
	if err := p.Stop(); err != nil { // Otherwise the newest records would come from the log's files.
		b.Fatal(err)
	}
	p = startServer(b, dir, env, args...)
	syscall.Sync() // or the first turns would share the machine with that
	c := p.client(b)
	for b.Loop() {
		report(b, func() float64 {
			before, records := p.metric(b, "varve_store_get_bytes_total"), 0
			start := time.Now()
			for _, err := range c.Read(b.Context(), "bench/cold", append(o, sdk.FromStart(), sdk.Reuse())...) {
				if err != nil {
					b.Fatal(err)
				}
				records++
			}
			took := time.Since(start)
			if records != total/size+2 {
				b.Fatalf("%d records, of %d", records, total/size+2)
			}
			if n := p.metric(b, "varve_store_get_bytes_total") - before; served != (n >= total/2) {
				b.Fatalf("%.0f bytes of %d came through the server", n, total)
			}
			return total / took.Seconds()
		}, func() float64 {
			bytes, took := fetchAll(b, store, name, atOnce, length)
			if bytes < total {
				b.Fatalf("the bucket holds %d bytes of segments, of %d", bytes, total)
			}
			return float64(bytes) / took.Seconds()
		})
	}
}

// fetchAll gets all segments by ranges of a length, so many at once.
func fetchAll(b *testing.B, store *minio.Server, bucket string, atOnce int, length int64) (int64, time.Duration) {
	c, err := store.Client()
	if err != nil {
		b.Fatal(err)
	}
	var bytes atomic.Int64
	var ranges errgroup.Group
	ranges.SetLimit(atOnce)
	start := time.Now()
	for o := range c.ListObjects(b.Context(), bucket, miniogo.ListObjectsOptions{Prefix: "streams/", Recursive: true}) {
		for at := int64(0); at < o.Size; at += length {
			ranges.Go(func() error {
				var get miniogo.GetObjectOptions
				if err := get.SetRange(at, min(at+length, o.Size)-1); err != nil {
					return err
				}
				body, _, _, err := miniogo.Core{Client: c}.GetObject(b.Context(), bucket, o.Key, get)
				if err != nil {
					return err
				}
				defer body.Close()
				n, err := io.Copy(io.Discard, body)
				bytes.Add(n)
				return err
			})
		}
	}
	if err := ranges.Wait(); err != nil {
		b.Fatal(err)
	}
	return bytes.Load(), time.Since(start)
}
