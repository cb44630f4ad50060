//go:build web && system

package web

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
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
	replayMiB      = flag.Int("replay-mib", 768, "the size of the shard in BenchmarkReplay; slow clients read one of a third of it")
	replayPairs    = flag.Int("replay-pairs", 6, "the number of paired runs for each figure of BenchmarkReplay")
	replaySlowGets = flag.Bool("replay-slow-gets", true, "whether BenchmarkReplay also measures slow GETs")
)

// replayRecordSize is also the size that bench.py and bench.js expect.
const replayRecordSize = 1 << 10

// BenchmarkReplay measures the cold replay of one shard from MinIO, with the server and each client at their defaults.
// "figure" is the rate with 40 ms a request and 80 MB/s a connection, against the rate without these limits.
// "slow-gets" is the rate when also 1 GET in 100 takes a second, against the rate with the limits only.
func BenchmarkReplay(b *testing.B) {
	r, records := startReplay(b), *replayMiB<<20/replayRecordSize
	sdks := sync.OnceValue(func() installedSDKs { return installSDKs(b, "aiokafka==0.14.0") })
	b.Run("Go", func(b *testing.B) { r.compare(b, records, r.readGo) })
	b.Run("Kafka", func(b *testing.B) { r.compare(b, records, r.readKafka) })
	b.Run("HTTP", func(b *testing.B) { r.compare(b, records, r.readHTTP) })
	b.Run("Python", func(b *testing.B) { r.compare(b, records/3, r.script(sdks().python, "bench.py")) })
	b.Run("TypeScript", func(b *testing.B) { r.compare(b, records/3, r.script(sdks().javascript, "bench.js")) })
	b.Run("Queue", func(b *testing.B) { r.compare(b, records/3, r.readQueue) })
}

// A replay is one broker whose bucket is behind a front.
type replay struct {
	server  contender
	process *launcher.Broker
	front   *front.Front
	cache   string          // The directory of the disk cache.
	filled  map[string]bool // The streams that exist.
}

// A replayClient reads a whole stream, checks how much it got, and returns the seconds that it took.
type replayClient func(b *testing.B, stream string, records int) float64

func startReplay(b *testing.B) *replay {
	const bucket = "replay"
	store, err := minio.Start(b.Context(), minio.Options{Dir: b.TempDir()})
	check(b, err)
	b.Cleanup(store.Kill)
	check(b, store.MakeBucket(b.Context(), bucket))
	r := &replay{server: contender{name: "Varve", admin: freeAddress(b)}, filled: map[string]bool{}}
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

// fill returns the name of an archived stream with that many random records.
func (r *replay) fill(b *testing.B, records int) string {
	stream := fmt.Sprint("replay-", records)
	if r.filled[stream] {
		return stream
	}
	client := r.dial(b)
	defer func() { _ = client.Close() }()
	producer := client.Producer(stream, sdk.ProducerOptions{})
	random := func() sdk.Record {
		value := make([]byte, replayRecordSize)
		_, _ = rand.Read(value)
		return sdk.Record{Value: value}
	}
	for range records - 1 {
		check(b, producer.AppendAsync(b.Context(), random(), nil))
	}
	check(b, producer.Close(b.Context()))
	_, err := client.Producer(stream, sdk.ProducerOptions{Ack: sdk.AckArchive}).Append(b.Context(), random())
	check(b, err)
	syscall.Sync() // Otherwise the first run would compete with the writeback.
	r.filled[stream] = true
	return stream
}

// compare reports ratios of the records that a client reads in a second.
func (r *replay) compare(b *testing.B, records int, read replayClient) {
	limits := front.Trouble{Delay: 40 * time.Millisecond, Rate: 80e6}
	slowGets := limits
	slowGets.SlowEvery, slowGets.SlowDelay = 100, time.Second
	rate := func(name string, trouble front.Trouble) func() float64 {
		return func() float64 { return float64(records) / r.cold(b, name, trouble, records, read) }
	}
	unlimited, limited, slow := rate("no limits", front.Trouble{}), rate("limits", limits), rate("slow GETs", slowGets)
	for b.Loop() {
		pairs.Report(b, pairs.Figure, pairs.Measure(b, *replayPairs, limited, unlimited))
		if *replaySlowGets {
			pairs.Report(b, "slow-gets", pairs.Measure(b, *replayPairs, slow, limited))
		}
	}
}

// cold restarts the broker without its caches, and returns the seconds that one replay takes.
func (r *replay) cold(b *testing.B, name string, trouble front.Trouble, records int, read replayClient) float64 {
	const fetchedBytes = "varve_store_get_bytes_total"
	stream, size := r.fill(b, records), float64(records*replayRecordSize)
	check(b, r.process.Stop())
	check(b, os.RemoveAll(r.cache))
	check(b, r.process.Up(b.Context()))
	fetch(b, http.MethodHead, r.server.address+"/v1/stream/"+stream, http.StatusOK) // It waits for the shard's leader.

	r.front.Disturb(trouble)
	defer r.front.Disturb(front.Trouble{})
	before, began := r.server.metric(b, fetchedBytes), time.Now()
	seconds := read(b, stream, records)
	fetched := r.server.metric(b, fetchedBytes) - before
	if fetched < size {
		b.Fatalf("the replay was not cold: the broker fetched %.0f bytes, want at least %.0f", fetched, size)
	}
	gets := front.Only(r.front.Between(began, time.Now()), http.MethodGet, "")
	slow := slices.DeleteFunc(slices.Clone(gets), func(get front.Request) bool { return !get.Slow })
	b.Logf("%-9s %4.0f MiB/s in %.2f s, %d GETs (%d slow), %.2f bytes fetched for each byte read",
		name, size/(1<<20)/seconds, seconds, len(gets), len(slow), fetched/size)
	return seconds
}

// replayed checks the bytes that a client has read, and returns the seconds since it began.
func replayed(b *testing.B, began time.Time, size, records int) float64 {
	b.Helper()
	if want := records * replayRecordSize; size != want {
		b.Fatalf("the client read %d bytes, want %d", size, want)
	}
	return time.Since(began).Seconds()
}

func (r *replay) readGo(b *testing.B, stream string, records int) float64 {
	client, began, size := r.dial(b), time.Now(), 0
	defer func() { _ = client.Close() }()
	for record, err := range client.Read(b.Context(), stream, sdk.FromStart()) {
		if err != nil {
			b.Fatal(err)
		}
		size += len(record.Value)
	}
	return replayed(b, began, size, records)
}

func (r *replay) readKafka(b *testing.B, stream string, records int) float64 {
	began := time.Now()
	dots, err := commandIn(b, ".", "kcat", "-C", "-b", r.process.Kafka, "-t", stream, "-o", "beginning", "-e", "-c", fmt.Sprint(records), "-f", ".").Output()
	check(b, err)
	return replayed(b, began, len(dots)*replayRecordSize, records)
}

func (r *replay) readHTTP(b *testing.B, stream string, records int) float64 {
	defer http.DefaultClient.CloseIdleConnections()
	began, size := time.Now(), 0
	for offset := "-1"; ; {
		request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+r.server.address+"/v1/stream/"+stream+"?offset="+offset, nil)
		check(b, err)
		response, err := http.DefaultClient.Do(request)
		check(b, err)
		check(b, expectStatus(response, http.StatusOK))
		n, err := io.Copy(io.Discard, response.Body)
		check(b, err)
		check(b, response.Body.Close())
		size, offset = size+int(n), response.Header.Get("Stream-Next-Offset")
		if response.Header.Get("Stream-Up-To-Date") == "true" {
			return replayed(b, began, size, records)
		}
	}
}

// script reads with a program that checks and times itself, which leaves out the start of its interpreter.
func (r *replay) script(program func(testing.TB, ...string) *exec.Cmd, name string) replayClient {
	return func(b *testing.B, stream string, records int) float64 {
		out, err := program(b, name, "varve-read", "http://"+r.server.address, stream, fmt.Sprint(records)).CombinedOutput()
		rate, parseErr := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		if err != nil || parseErr != nil {
			b.Fatalf("%s: %v\n%s", name, err, out)
		}
		return float64(records) / rate
	}
}

func (r *replay) readQueue(b *testing.B, stream string, records int) float64 {
	client, began, size := r.dial(b), time.Now(), 0
	defer func() { _ = client.Close() }()
	queue := client.Queue(stream, "replay")
	check(b, queue.Work(b.Context(), func(_ context.Context, job *sdk.Job) error {
		size += len(job.Value)
		return nil
	}, sdk.WorkOptions{Limit: records}))
	seconds := replayed(b, began, size, records)
	check(b, queue.Delete(b.Context()))
	return seconds
}
