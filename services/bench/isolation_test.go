package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/sdk"
)

const (
	coldBucket = "bench"
	coldKey    = "benchmark"
	coldStream = "bench/cold"
	callers    = 32
)

// past is a server whose stream coldStream lies in a real MinIO, and which has just started.
type past struct {
	*process
	store *minio.Server
}

func startPast(b *testing.B, total int, args ...string) *past {
	const size = 1 << 10
	store, err := minio.Start(b.Context(), minio.Options{Dir: b.TempDir(), AccessKey: coldKey, SecretKey: coldKey})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(store.Kill)
	if err := store.MakeBucket(b.Context(), coldBucket); err != nil {
		b.Fatal(err)
	}
	dir, env := b.TempDir(), []string{"AWS_ACCESS_KEY_ID=" + coldKey, "AWS_SECRET_ACCESS_KEY=" + coldKey}
	args = append(args, "--objects", "s3://"+coldBucket+"?endpoint="+store.Endpoint()+"&region="+minio.Region, "--segment-size", "64MiB")
	p := startServer(b, dir, env, args...)
	produce(b, p.client(b), coldStream, total/size, size, sdk.ProducerOptions{})
	last := p.client(b).Producer(coldStream, sdk.ProducerOptions{Ack: sdk.AckArchive})
	if _, err := last.Append(b.Context(), sdk.Record{Value: make([]byte, size)}); err != nil {
		b.Fatal(err)
	}
	if err := p.Stop(); err != nil {
		b.Fatal(err)
	}
	return &past{startServer(b, dir, env, args...), store}
}

// TestMain lets the test's binary be a client that only reads, so that what reading costs a
// client is not taken for what it costs appends.
func TestMain(m *testing.M) {
	what, address, _ := strings.Cut(os.Getenv("VARVE_BENCH_READ"), " ")
	once, ok := map[string]func(ctx context.Context, address string, t *throttle) error{"scan": scanAll, "get": getAll}[what]
	if !ok {
		os.Exit(m.Run())
	}
	t := &throttle{}
	go t.obey()
	for {
		if err := once(context.Background(), address, t); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// throttle has a client read at the rate that the other process says.
type throttle struct {
	rate  atomic.Uint64 // bytes a second
	total atomic.Int64
	due   time.Time
}

// obey takes a rate a line, and answers each with the bytes read so far.
func (t *throttle) obey() {
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		rate, _ := strconv.ParseUint(in.Text(), 10, 64)
		t.rate.Store(rate)
		fmt.Println(t.total.Load())
	}
	os.Exit(0)
}

func (t *throttle) read(n int) {
	t.total.Add(int64(n))
	for t.rate.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	if earliest := time.Now().Add(-5 * time.Millisecond); t.due.Before(earliest) {
		t.due = earliest
	}
	t.due = t.due.Add(time.Duration(float64(n) / float64(t.rate.Load()) * float64(time.Second)))
	time.Sleep(time.Until(t.due))
}

func scanAll(ctx context.Context, address string, t *throttle) error {
	c, err := sdk.Dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	read := 0
	for r, err := range c.Read(ctx, coldStream, sdk.FromStart(), sdk.Reuse()) {
		if err != nil {
			return err
		}
		if read += len(r.Value); read >= 64<<10 {
			t.read(read)
			read = 0
		}
	}
	return nil
}

// getAll reads the objects of all segments with another client.
func getAll(ctx context.Context, address string, t *throttle) error {
	c, err := miniogo.New(address, &miniogo.Options{Creds: credentials.NewStaticV4(coldKey, coldKey, ""), Region: minio.Region})
	if err != nil {
		return err
	}
	buffer := make([]byte, 64<<10)
	for o := range c.ListObjects(ctx, coldBucket, miniogo.ListObjectsOptions{Prefix: "streams/", Recursive: true}) {
		body, err := c.GetObject(ctx, coldBucket, o.Key, miniogo.GetObjectOptions{})
		for err == nil {
			var n int
			n, err = io.ReadFull(body, buffer)
			t.read(n)
		}
		if err != io.EOF && err != io.ErrUnexpectedEOF {
			return err
		}
	}
	return nil
}

// reader is a process that reads.
type reader struct {
	b   *testing.B
	in  io.Writer
	out *bufio.Scanner
}

func startReader(b *testing.B, what string) *reader {
	c := exec.CommandContext(b.Context(), os.Args[0])
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // as the servers, and as clients elsewhere
	c.Env, c.Stderr = append(os.Environ(), "VARVE_BENCH_READ="+what), os.Stderr
	in, err := c.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = in.Close()
		_ = c.Wait()
	})
	return &reader{b, in, bufio.NewScanner(out)}
}

// set tells the reader its rate, and returns how many bytes it has read.
func (r *reader) set(rate float64) float64 {
	fmt.Fprintf(r.in, "%.0f\n", rate)
	r.out.Scan()
	n, err := strconv.ParseFloat(r.out.Text(), 64)
	if err != nil {
		r.b.Fatal(err)
	}
	return n
}

// during lets it read at a rate while f runs, and returns the rate that it had.
func (r *reader) during(rate float64, f func()) float64 {
	r.set(rate)
	time.Sleep(300 * time.Millisecond)
	before, start := r.set(rate), time.Now()
	f()
	return (r.set(0) - before) / time.Since(start).Seconds()
}

// hot appends records of 1 KiB one by one from many callers, each to a stream of its own.
type hot []*sdk.Producer

func newHot(b *testing.B, c *sdk.Client) hot {
	h := make(hot, callers)
	for i := range h {
		h[i] = c.Producer(fmt.Sprint("bench/hot-", i))
	}
	h.run(b, callers) // opens streams and sessions
	return h
}

// run makes n appends, each caller's next once the one before is answered.
func (h hot) run(b *testing.B, n int) {
	var wg sync.WaitGroup
	for _, p := range h {
		wg.Go(func() {
			value := make([]byte, 1<<10)
			for range n / len(h) {
				if _, err := p.Append(b.Context(), sdk.Record{Value: value}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// paced makes n appends at a rate, whatever becomes of those before (an open system: Schroeder et
// al., NSDI 2006), and returns how long each took since it was due.
func (h hot) paced(b *testing.B, n int, rate float64) []time.Duration {
	took, value := make([]time.Duration, n), make([]byte, 1<<10)
	var answered sync.WaitGroup
	answered.Add(n)
	start := time.Now()
	for i := range took {
		due := start.Add(time.Duration(float64(i) / rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		if err := h[i%len(h)].AppendAsync(b.Context(), sdk.Record{Value: value}, func(_ sdk.Position, err error) {
			if took[i] = time.Since(due); err != nil {
				b.Error(err)
			}
			answered.Done()
		}); err != nil {
			b.Fatal(err)
		}
	}
	answered.Wait()
	return took
}

// top is how many appends a second the callers keep up.
func (h hot) top(b *testing.B) (most float64) {
	const n = 1000 * callers
	for range 3 {
		start := time.Now()
		h.run(b, n)
		most = max(most, n/time.Since(start).Seconds())
	}
	return most
}

// cold-isolation, cold-idle, cold-share: what a full scan of the past does to appends at a
// quarter of their top rate. Their 99th percentile meanwhile, against that beside a client
// of another make that gets the same objects as fast; the same against nothing else to do;
// and the scan's speed, against its own without appends. All four are measured in turn.
func BenchmarkColdIsolation(b *testing.B) {
	const rounds, samples, turn, unlimited = 11, 50_000, time.Second, 1 << 40
	// A scan lasts about as long as the samples take. What is appended stays in the log: its upload
	// would decide whichever turn it fell into.
	p := startPast(b, 2<<30, "--cache-disk", "0", "--wal-budget", "8GiB", "--segment-age", "1h")
	syscall.Sync()
	h := newHot(b, p.client(b))
	rate := h.top(b) / 4
	late := func() time.Duration { return percentile(h.paced(b, samples, rate), 99) }
	scan, get := startReader(b, "scan "+p.address), startReader(b, "get "+strings.TrimPrefix(p.store.Endpoint(), "http://"))
	var other, idle, share []float64
	for b.Loop() {
		for range rounds {
			time.Sleep(turn / 2) // until the server believes that nobody appends any more
			alone := scan.during(unlimited, func() { time.Sleep(turn) })
			var scanned, got time.Duration
			speed := scan.during(unlimited, func() { scanned = late() })
			get.during(speed, func() { got = late() })
			nothing := late()
			b.Logf("%.0f appends a second: %v beside a scan of %.0f MB/s (%.0f alone), %v beside minio-go, %v alone", rate, scanned, speed/1e6, alone/1e6, got, nothing)
			other = append(other, scanned.Seconds()/got.Seconds())
			idle = append(idle, scanned.Seconds()/nothing.Seconds())
			share = append(share, speed/alone)
		}
	}
	b.ReportMetric(median(idle), "idle")
	b.ReportMetric(median(share), "share")
	figure(b, median(other))
}
