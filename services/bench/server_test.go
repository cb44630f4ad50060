package bench

import (
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/loopback"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// onDemand are the flags of a quiet broker that seals segments only on demand.
var onDemand = []string{"--auto-create", "--log-level", "warn", "--segment-age", "24h", "--segment-size", "4GiB"}

// process is a server of its own in commit mode, whose segments are sealed only on demand.
type process struct {
	*launcher.Broker
	address string
	dir     string
}

func startServer(b *testing.B, dir string, env []string, args ...string) *process {
	address, err := loopback.Hold()
	if err != nil {
		b.Fatal(err)
	}
	p := &process{address: address, dir: dir}
	p.Broker = launcher.Single(launcher.Binary(b), address, filepath.Join(dir, "output"), "--data", filepath.Join(dir, "data"), "--wal-budget", "8GiB")
	p.AddFlags(slices.Concat(onDemand, args)...)
	p.Options.Env = env
	if err := p.Up(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(p.Kill)
	return p
}

func (p *process) client(b *testing.B) *sdk.Client { return dial(b, p.address) }

func dial(b *testing.B, addresses string) *sdk.Client {
	c, err := sdk.Dial(addresses)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return c
}

func metric(b *testing.B, url, name string) float64 {
	r, err := http.Get(url + "/metrics")
	if err != nil {
		b.Fatal(err)
	}
	defer r.Body.Close()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(r.Body)
	if err != nil {
		b.Fatal(err)
	}
	f := families[name]
	if f == nil {
		b.Fatalf("the server has no metric %s", name)
	}
	m := f.GetMetric()[0]
	return m.GetCounter().GetValue() + m.GetGauge().GetValue()
}

// produce appends records without waiting for each, and returns how long it took
// until the last one was acknowledged.
func produce(b *testing.B, c *sdk.Client, stream string, records, size int, o sdk.ProducerOptions) time.Duration {
	p := c.Producer(stream, o)
	value := make([]byte, size)
	if _, err := p.Append(b.Context(), sdk.Record{Value: value}); err != nil { // opens stream and session
		b.Fatal(err)
	}
	start := time.Now()
	for range records {
		if err := p.AppendAsync(b.Context(), sdk.Record{Value: value}, nil); err != nil {
			b.Fatal(err)
		}
	}
	if err := p.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	took := time.Since(start)
	if err := p.Close(b.Context()); err != nil {
		b.Fatal(err)
	}
	return took
}

// one-append: the median time of one append of 1 KiB whose answer is waited for,
// against that of a call that does nothing, and one sync after it.
func BenchmarkOneAppend(b *testing.B) {
	times := pairs.Size(2000, 10)
	p := startServer(b, b.TempDir(), nil)
	producer := p.client(b).Producer("bench/one")
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	health := connect.NewClient[grpc_health_v1.HealthCheckRequest, grpc_health_v1.HealthCheckResponse](
		&http.Client{Transport: &http.Transport{Protocols: protocols}}, "http://"+p.address+"/grpc.health.v1.Health/Check")
	f := newRaw(b, 64<<20)
	value := make([]byte, 1<<10)
	typical := func(step func() error) float64 {
		list := make([]time.Duration, times)
		for i := range list {
			start := time.Now()
			if err := step(); err != nil {
				b.Fatal(err)
			}
			list[i] = time.Since(start)
		}
		return median(list).Seconds()
	}
	for b.Loop() {
		report(b, func() float64 {
			return typical(func() error {
				_, err := producer.Append(b.Context(), sdk.Record{Value: value})
				return err
			})
		}, func() float64 {
			return typical(func() error {
				_, err := health.CallUnary(b.Context(), connect.NewRequest(&grpc_health_v1.HealthCheckRequest{}))
				f.sync(len(value))
				return err
			})
		})
	}
}

// discard reads to the end.
func discard(r io.Reader) (int64, error) { return io.Copy(io.Discard, r) }
