//go:build web && system

package web

import (
	"crypto/rand"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/front"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

var (
	replayMiB   = flag.Int("replay-mib", 768, "the size of the shard in BenchmarkReplay")
	replayPairs = flag.Int("replay-pairs", 6, "the number of paired runs in BenchmarkReplay")
)

const (
	replayStream     = "replay"
	replayRecordSize = 1 << 10
)

// BenchmarkReplay measures the cold replay of one shard from MinIO, with the server and the Go SDK at their defaults.
// The figure is the rate with 40 ms a request and 80 MB/s a connection, against the rate without these limits.
func BenchmarkReplay(b *testing.B) {
	r := startReplay(b)
	records := pairs.Size(*replayMiB, 8) << 20 / replayRecordSize
	r.fill(b, records)
	rate := func(name string, trouble front.Trouble) func() float64 {
		return func() float64 { return float64(records) / r.cold(b, name, trouble, records) }
	}
	limited := rate("limits", front.Trouble{Delay: 40 * time.Millisecond, Rate: 80e6})
	unlimited := rate("no limits", front.Trouble{})
	for b.Loop() {
		pairs.Report(b, pairs.Figure, pairs.Measure(b, *replayPairs, limited, unlimited))
	}
}

// A replay is one broker whose bucket is behind a front.
type replay struct {
	server  contender
	process *launcher.Broker
	front   *front.Front
	cache   string // The directory of the disk cache.
}

func startReplay(b *testing.B) *replay {
	const bucket = "replay"
	store, err := minio.Start(b.Context(), minio.Options{Dir: b.TempDir()})
	check(b, err)
	b.Cleanup(store.Kill)
	check(b, store.MakeBucket(b.Context(), bucket))
	r := &replay{server: contender{name: "Varve", admin: freeAddress(b)}}
	r.front, err = front.New(store.Endpoint(), bucket, "")
	check(b, err)
	b.Cleanup(func() { _ = r.front.Close() })

	setting := launcher.Plain(varve, b.TempDir(), 1, "--auto-create", "--admin-listen", r.server.admin)
	setting.Env, setting.KafkaNamespace = store.Env(), "default"
	setting.Objects, err = r.front.Before(store.URL(bucket, ""))
	check(b, err)
	c := launcher.ForTest(b, setting)
	check(b, c.Start(b.Context()))
	r.process, r.server.address, r.cache = c.Brokers[0], c.Servers, filepath.Join(c.Data(0), "cache")
	b.Logf("Varve's profiles are at http://%s/debug/pprof/", r.server.admin)
	return r
}

func (r *replay) dial(b *testing.B) *sdk.Client {
	client, err := sdk.Dial(r.server.address, sdk.Options{})
	check(b, err)
	return client
}

// fill appends random records, and returns once they are archived.
func (r *replay) fill(b *testing.B, records int) {
	client := r.dial(b)
	defer func() { _ = client.Close() }()
	producer := client.Producer(replayStream, sdk.ProducerOptions{})
	random := func() sdk.Record {
		value := make([]byte, replayRecordSize)
		_, _ = rand.Read(value)
		return sdk.Record{Value: value}
	}
	for range records - 1 {
		check(b, producer.AppendAsync(b.Context(), random(), nil))
	}
	check(b, producer.Close(b.Context()))
	_, err := client.Producer(replayStream, sdk.ProducerOptions{Ack: sdk.AckArchive}).Append(b.Context(), random())
	check(b, err)
	syscall.Sync() // Otherwise the first run would compete with the writeback.
}

// cold restarts the broker without its caches, and returns the seconds that one replay takes.
func (r *replay) cold(b *testing.B, name string, trouble front.Trouble, records int) float64 {
	const fetchedBytes = "varve_store_get_bytes_total"
	size := float64(records * replayRecordSize)
	check(b, r.process.Stop())
	check(b, os.RemoveAll(r.cache))
	check(b, r.process.Up(b.Context()))
	fetch(b, http.MethodHead, r.server.address+"/v1/stream/"+replayStream, http.StatusOK) // It waits for the shard's leader.

	r.front.Disturb(trouble)
	defer r.front.Disturb(front.Trouble{})
	before, began := r.server.metric(b, fetchedBytes), time.Now()
	seconds := r.read(b, records)
	fetched := r.server.metric(b, fetchedBytes) - before
	if fetched < size {
		b.Fatalf("the replay was not cold: the broker fetched %.0f bytes, want at least %.0f", fetched, size)
	}
	gets := front.Only(r.front.Between(began, time.Now()), http.MethodGet, "")
	b.Logf("%-9s %4.0f MiB/s in %.2f s, %d GETs, %.2f bytes fetched for each byte read",
		name, size/(1<<20)/seconds, seconds, len(gets), fetched/size)
	return seconds
}

// read reads the whole stream, checks how much it got, and returns the seconds that it took.
func (r *replay) read(b *testing.B, records int) float64 {
	client, began, size := r.dial(b), time.Now(), 0
	defer func() { _ = client.Close() }()
	for record, err := range client.Read(b.Context(), replayStream, sdk.FromStart()) {
		if err != nil {
			b.Fatal(err)
		}
		size += len(record.Value)
	}
	if want := records * replayRecordSize; size != want {
		b.Fatalf("the client read %d bytes, want %d", size, want)
	}
	return time.Since(began).Seconds()
}
