package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/prometheus/procfs"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

var (
	millionStreams = flag.Int("streams", 1_000_000, "number of streams in BenchmarkMillion")
	millionBrokers = flag.Int("brokers", 3, "number of brokers, 1 or 3, on which BenchmarkMillion creates and expires the streams")
	millionFlags   = flag.String("server-flags", "", "further flags for the brokers of BenchmarkMillion and BenchmarkFeed")
	millionRestore = flag.Bool("restore", true, "whether BenchmarkMillion restores a copy of its bucket")
	millionExpire  = flag.Bool("expire", true, "whether BenchmarkMillion lets its streams expire")
	millionDir     = flag.String("dir", "", "absolute path where BenchmarkMillion keeps its cluster, so that a later run continues with the first unfinished phase")
)

const progressFile = "progress.json"

// tinyHibernation is the value of --hibernate-after in the tiny form of a benchmark.
const tinyHibernation = "5s"

// millionSize returns the number of streams in BenchmarkMillion and BenchmarkCatalogStart.
func millionSize() int { return pairs.Size(*millionStreams, 100) }

// millionRun is a cluster in the life of many streams.
type millionRun struct {
	*scaleRun
	dir      string
	progress struct {
		Addresses []string           // Of the brokers.
		Args      [][]string         // They name the catalog's ports, which a later run must use again.
		Done      []string           // The phases that have ended.
		Seconds   map[string]float64 // Of those phases.
		Anonymous uint64             // The peak of any broker, in bytes.
	}
}

// BenchmarkMillion takes written streams from their creation to their expiry, and logs what each
// phase costs. It needs Linux and MinIO. The rows streams-* run it on one broker. For another size or layout:
//
//	go test ./services/bench -run '^$' -bench Million -benchtime 1x -timeout 0 -v -streams 100000
//
// It creates streams with random names, a TTL and one record each, on brokers with --memory-limit 2GiB and MinIO as their
// bucket. Their namespace has quotas of streams and of bytes, a feed copies every record, and a snapshot is scheduled
// every 15 minutes. The streams hibernate after two minutes. Once the catalog is at rest, it reads a sample, lists them,
// makes the console's calls, kills a broker, takes a snapshot, and restores three brokers from a copy of the bucket,
// which it uses likewise. At the end it sets the clocks forward so that all streams expire. For each phase it logs the
// time, the memory, the size of the catalog and the requests to the bucket.
func BenchmarkMillion(b *testing.B) {
	for b.Loop() {
		r := newMillion(b, cmp.Or(*millionDir, b.TempDir()), pairs.Size(*millionBrokers, 1))
		r.phase("set up", func() {
			r.createFeed()
			r.command("quota", "set", "users", "--streams", fmt.Sprint(2*r.streams), "--stored-bytes", "1TiB")
		})
		tenth := func(step int) string { return fmt.Sprint("create up to ", r.streams*(step+1)/10) }
		for step := range 10 {
			r.phase(tenth(step), func() { r.create(r.streams*step/10, r.streams*(step+1)/10) })
		}
		r.phase("hibernate", r.awaitHibernation)
		b.ReportMetric(float64(r.progress.Anonymous>>20), "peak")
		b.ReportMetric(r.progress.Seconds[tenth(1)]/r.progress.Seconds[tenth(9)], "rate")
		b.Logf("%d requests were refused or failed, and were repeated", r.repeated.Load())
		b.ReportMetric(float64(r.repeated.Load()), "refused")
		r.phase("come to rest", r.rest)
		r.use()
		r.phase("snapshot", func() { r.command("snapshot", "create", "--timeout=0") })
		r.Kill()
		if *millionRestore {
			r.once("restore", r.restoreCopy)
		}
		if *millionExpire {
			for _, broker := range r.Brokers {
				r.must(broker.Jump(2 * r.ttl))
			}
			r.phase("expire", r.expire)
			r.phase("purge", func() { r.awaitZero("varve_gc_open_purges") }) // The snapshot keeps the packs.
			r.Kill()
		}
		figure(b, float64(r.progress.Anonymous>>20))
	}
}

func (r *millionRun) createFeed() {
	r.command("namespace", "create", "users")
	r.command("stream", "create", "users/all", "--feed", "chat/*")
}

// millionBucket starts MinIO in a directory.
func millionBucket(b *testing.B, dir string) *store.Server {
	const name = "million"
	s, err := store.Start(b.Context(), minio.Program(), store.Options{Dir: filepath.Join(dir, "objects"), AccessKey: name, SecretKey: name + "-secret"})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(s.Kill)
	if err := s.MakeBucket(b.Context(), name); err != nil {
		b.Fatal(err)
	}
	return s
}

// newMillion returns the stopped cluster in a directory, which an earlier run may have left.
func newMillion(b *testing.B, dir string, brokers int) *millionRun {
	return newMillionWith(b, launcher.Binary(b), dir, brokers, millionBucket(b, dir),
		"--auto-create", "--memory-limit=2GiB", "--hibernate-after="+pairs.Size("2m", tinyHibernation), "--snapshot-every=15m", "--catalog-wait=10m")
}

// newMillionWith uses a directory as the bucket if s3 is nil.
func newMillionWith(b *testing.B, binary, dir string, brokers int, s3 *store.Server, flags ...string) *millionRun {
	setting := launcher.Plain(binary, dir, brokers, flags...)
	setting.RealClocks = false
	var bucketFlags []string // They follow the saved ones, which name the port of an earlier MinIO.
	if s3 != nil {
		setting.Objects = s3.URL("million", "")
		setting.Env = s3.Env()
		bucketFlags = []string{"--objects", setting.Objects}
	}
	r := &millionRun{scaleRun: newScale(b, setting, millionSize()), dir: dir}
	r.ttl, r.patience = 30*24*time.Hour, pairs.Size(6*time.Hour, 15*time.Minute)
	r.progress.Seconds = map[string]float64{}
	for _, broker := range r.Brokers {
		r.progress.Addresses, r.progress.Args = append(r.progress.Addresses, broker.Options.Address), append(r.progress.Args, broker.Options.Args)
	}
	if saved, err := os.ReadFile(filepath.Join(dir, progressFile)); err == nil {
		r.must(json.Unmarshal(saved, &r.progress))
	}
	r.saveProgress()
	r.Servers = strings.Join(r.progress.Addresses, ",")
	for i, broker := range r.Brokers {
		broker.Options.Address, broker.Options.Args = r.progress.Addresses[i], slices.Concat(r.progress.Args[i], bucketFlags, strings.Fields(*millionFlags))
		broker.Options.Ready = r.patience // Two of them wait for the restore.
	}
	return r
}

func (r *millionRun) saveProgress() {
	text, err := json.Marshal(r.progress)
	r.must(err)
	r.must(os.WriteFile(filepath.Join(r.dir, progressFile), text, 0o600))
}

// once runs work unless an earlier run has finished it.
func (r *millionRun) once(name string, work func()) {
	if !slices.Contains(r.progress.Done, name) {
		work()
		r.progress.Done = append(r.progress.Done, name)
		r.saveProgress()
	}
}

// phase measures work once, on running brokers.
func (r *millionRun) phase(name string, work func()) {
	r.once(name, func() {
		if r.Brokers[0].PID() == 0 {
			r.logCost("start", func() { r.must(r.Start(r.b.Context())) })
		}
		r.logCost(name, work)
	})
}

// use measures a cluster whose streams hibernate.
func (r *millionRun) use() {
	r.phase("idle", func() { time.Sleep(pairs.Size(10*time.Second, 0)) })
	r.phase("read 1,000", r.readSample)
	r.phase("list", r.list)
	r.phase("console", r.console)
	r.phase("kill and restart", func() {
		victim := r.Brokers[len(r.Brokers)-1]
		if len(r.Brokers) > 1 {
			r.longestAppend(40, func() {}) // This wakes the streams, so that the victim leads some.
			r.b.Logf("the longest append after the kill took %.1f s", r.longestAppend(40, victim.Kill))
		}
		victim.Kill()
		r.restart(victim)
	})
}

// restoreCopy restores a cluster of three brokers from a copy of the bucket, and uses it.
func (r *millionRun) restoreCopy() {
	dir := filepath.Join(r.dir, "restored")
	if _, err := os.Stat(dir); err != nil {
		r.must(os.CopyFS(filepath.Join(dir, "objects"), os.DirFS(filepath.Join(r.dir, "objects"))))
	}
	restored := newMillion(r.b, dir, 3)
	restored.once("restore", func() {
		restored.logCost("restore", func() {
			_, err := restored.Restore(r.b.Context())
			r.must(err)
		})
	})
	restored.phase("confirm the clocks", func() { restored.command("clock", "confirm") }) // The cluster is unhealthy until then.
	restored.use()
	restored.Kill()
}

func (r *millionRun) must(err error) {
	r.b.Helper()
	if err != nil {
		r.b.Fatal(err)
	}
}

func (r *millionRun) command(args ...string) {
	_, _, err := r.Brokers[0].Command(r.b.Context(), append(args, "--server", r.Brokers[0].Options.Address)...)
	r.must(err)
}

// scrape returns a broker's metrics. Requests to the bucket are also listed under their operation.
func (r *millionRun) scrape(broker *launcher.Broker) map[string]float64 {
	response, err := http.Get("http://" + broker.Options.Address + "/metrics")
	r.must(err)
	defer func() { _ = response.Body.Close() }()
	parser, values := expfmt.NewTextParser(model.LegacyValidation), map[string]float64{}
	families, err := parser.TextToMetricFamilies(response.Body)
	r.must(err)
	for name, family := range families {
		for _, m := range family.GetMetric() {
			values[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			if name == "varve_bucket_requests_total" {
				values["bucket "+m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
			}
		}
	}
	return values
}

// logCost runs work and logs its cost. Memory and the catalog's size are those of the largest broker.
func (r *millionRun) logCost(name string, work func()) {
	before := map[int]map[string]float64{}
	for _, broker := range r.Brokers {
		if pid := broker.PID(); pid != 0 {
			before[pid] = r.scrape(broker)
			r.must(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0o600)) // This resets the peak.
		}
	}
	began := time.Now()
	anonymous := r.peakAnonymous(work)
	took, requests := time.Since(began), map[string]int{}
	r.progress.Seconds[name], r.progress.Anonymous = took.Seconds(), max(r.progress.Anonymous, anonymous)
	var cpu, catalog float64
	var peak uint64
	for _, broker := range r.Brokers {
		was, now := before[broker.PID()], r.scrape(broker)
		cpu += now["process_cpu_seconds_total"] - was["process_cpu_seconds_total"]
		catalog = max(catalog, now["varve_catalog_used_bytes"])
		for name, value := range now {
			if operation, ok := strings.CutPrefix(name, "bucket "); ok {
				requests[operation] += int(value - was[name])
			}
		}
		p, err := procfs.NewProc(broker.PID())
		r.must(err)
		status, err := p.NewStatus()
		r.must(err)
		peak = max(peak, status.VmHWM)
	}
	r.b.Logf("%s: %.1f s, %.1f s of processor time, peak resident %d MiB, peak anonymous %d MiB, catalog %.0f MiB, requests %v",
		name, took.Seconds(), cpu, peak>>20, anonymous>>20, catalog/(1<<20), requests)
	if r.b.Failed() {
		r.b.FailNow()
	}
}

// peakAnonymous runs work, and returns the most anonymous memory that a broker had in ten samples a second.
func (r *millionRun) peakAnonymous(work func()) (peak uint64) {
	ctx, stop := context.WithCancel(r.b.Context())
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for more := true; more; {
			more = launcher.Sleep(ctx, time.Second/10) == nil
			for _, broker := range r.Brokers {
				if p, err := procfs.NewProc(broker.PID()); err == nil {
					status, _ := p.NewStatus() // It is empty if the broker has just been killed.
					peak = max(peak, status.RssAnon)
				}
			}
		}
	})
	func() {
		defer sampler.Wait()
		defer stop()
		work()
	}()
	return peak
}

func (r *millionRun) awaitZero(gauge string) {
	r.until(5*time.Second, func() error {
		for _, broker := range r.Brokers {
			if n, ok := r.scrape(broker)[gauge]; n != 0 || !ok {
				return fmt.Errorf("%s is %.0f (reported: %t), want 0", gauge, n, ok)
			}
		}
		return nil
	})
}

func (r *millionRun) readSample() {
	client := dial(r.b, r.Servers)
	for i := range 1000 {
		name, first := scaleStream(i*r.streams/1000), ""
		for record, err := range client.Read(r.b.Context(), name, sdk.FromStart(), sdk.Limit(1)) {
			r.must(err)
			first = string(record.Value)
		}
		if first != scaleRecord {
			r.b.Fatalf("the first record of %s is %q, want %q", name, first, scaleRecord)
		}
	}
}

func (r *millionRun) list() {
	n := 0
	for _, err := range dial(r.b, r.Servers).Streams(r.b.Context(), "users", "chat/") {
		r.must(err)
		n++
	}
	if n != r.streams {
		r.b.Fatalf("listed %d streams, want %d", n, r.streams)
	}
}

// console makes those calls of the console's overview and list of streams that depend on the number of streams.
func (r *millionRun) console() {
	for procedure, request := range map[string]string{
		"ClusterService/ClusterStatus": "{}", "HealthService/GetClusterHealth": "{}", "CatalogService/ListNamespaces": "{}",
		"CatalogService/ListStreams": `{"namespace":"users"}`, "StatsService/GetStreamStats": fmt.Sprintf(`{"stream":%q}`, scaleStream(1)),
	} {
		response, err := r.http.Post("http://"+r.Brokers[0].Options.Address+"/varve.v1."+procedure, "application/json", strings.NewReader(request))
		r.must(err)
		r.must(response.Body.Close())
		if response.StatusCode != http.StatusOK {
			r.b.Fatalf("%s: %s, want 200", procedure, response.Status)
		}
	}
}

// expire confirms the clocks, which are beyond every TTL, and waits until no stream is left.
// That takes five minutes at any size, because no TTL ends so soon after a start.
func (r *millionRun) expire() {
	r.command("clock", "confirm")
	client := dial(r.b, r.Servers)
	r.until(5*time.Second, func() error {
		for _, err := range client.Streams(r.b.Context(), "users", "chat/") {
			return errors.Join(errors.New("streams are left"), err)
		}
		return nil
	})
}
