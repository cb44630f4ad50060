package bench

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/infra/testkit/front"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// slowRounds gives each stream one record in each of ten segment ages. It returns the PUTs during
// each of them, and all requests until the last records are archived, compacted and collected.
func slowRounds(b *testing.B, streams int, spread time.Duration) (puts []int64, all int64) {
	const rounds = 10
	simulate(b, func(t *testing.T) {
		s := newSimulation(t, node.DefaultConfig())
		age, start := s.config.SegmentAge, s.requests(fault.Any)
		// The last records are archived, then indexed, and what that replaces is deleted after the grace.
		for round := range rounds + 3 {
			before := s.requests(fault.Put)
			if round < rounds {
				s.round(streams, round, age, spread)
			} else {
				time.Sleep(age)
			}
			puts = append(puts, s.requests(fault.Put)-before)
		}
		all = s.requests(fault.Any) - start
		b.Logf("%d streams: %s; PUTs in each round: %v", streams, s.describeRequests(), puts)
		if stored, want := s.storedBytes(), int64(streams*rounds*len(smallValue(0, 0))); stored < want {
			t.Fatalf("the bucket has %d bytes, want at least the %d of the records", stored, want)
		}
		for i := 0; i < streams; i += streams / 100 {
			s.read(i, rounds)
		}
	})
	return puts, all
}

func (s *simulation) storedBytes() (sum int64) {
	for info, err := range s.objects.List(s.t.Context(), "", "") {
		if err != nil {
			s.t.Fatal(err)
		}
		sum += info.Size
	}
	return sum
}

// shared-puts: the most PUTs in any segment age in which 1,000 streams get a record each,
// including those of compaction.
func BenchmarkSharedPuts(b *testing.B) {
	for b.Loop() {
		puts, _ := slowRounds(b, 1000, node.DefaultConfig().SegmentAge)
		figure(b, float64(slices.Max(puts)))
	}
}

// shared-growth: all requests for ten such rounds of 10,000 streams, against those of 1,000.
func BenchmarkSharedGrowth(b *testing.B) {
	for b.Loop() {
		_, few := slowRounds(b, 1000, 10*time.Second)
		_, many := slowRounds(b, 10_000, 10*time.Second)
		figure(b, float64(many)/float64(few))
	}
}

// shared-year: the GETs with which a broker that has just started reads a stream that got one
// record each hour for a year, beside nine more such streams.
//
// The timers of an idle broker make a whole year too slow to simulate. The hour and all settings
// that are durations of the archive are therefore divided by the same number.
func BenchmarkSharedYear(b *testing.B) {
	const streams, hours, faster = 10, 365 * 24, 600
	for b.Loop() {
		simulate(b, func(t *testing.T) {
			c := node.DefaultConfig()
			for _, d := range []*time.Duration{&c.SegmentAge, &c.SweepInterval, &c.SweepGrace, &c.HibernateAfter, &c.SnapshotEvery} {
				*d /= faster
			}
			s := newSimulation(t, c)
			for hour := range hours {
				s.round(streams, hour, time.Hour/faster, time.Minute/faster)
			}
			// The shards hibernate, so that no record can come from the log.
			time.Sleep(time.Minute)
			b.Logf("writing took %s", s.describeRequests())
			s.kill()
			s.start()
			before := s.gets()
			s.read(streams/2, hours)
			if s.gets() == before {
				t.Fatal("the records did not come from the bucket")
			}
			figure(b, float64(s.gets()-before))
		})
	}
}

// shared-restore: the GETs and HEADs of `varve restore` for 100,000 streams of one record. A
// simulated broker writes them and is killed as soon as they are archived, before they are
// indexed. The restore is the real command, with MinIO.
func BenchmarkSharedRestore(b *testing.B) {
	const streams = 100_000
	for b.Loop() {
		stored := map[string][]byte{}
		simulate(b, func(t *testing.T) {
			s := newSimulation(t, node.DefaultConfig())
			s.round(streams, 0, s.config.SegmentAge, 10*time.Second)
			time.Sleep(30 * time.Second)
			s.kill()
			for info, err := range s.objects.List(t.Context(), "", "") {
				if err == nil {
					stored[info.Key], _, err = s.objects.Load(t.Context(), info.Key, info.Size)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		})
		o := newObjects(b)
		for key, data := range stored {
			if _, err := o.client.PutObject(b.Context(), bucketName, key, bytes.NewReader(data), int64(len(data)), miniogo.PutObjectOptions{}); err != nil {
				b.Fatal(err)
			}
		}
		o.front.Disturb(front.Trouble{Delay: storeDelay})
		path := launcher.Binary(b)
		dir, began := b.TempDir(), time.Now()
		restore := exec.CommandContext(b.Context(), path, "restore", "--yes", "--objects", o.url, "--data", filepath.Join(dir, "data"))
		restore.Env = append(os.Environ(), o.Env()...)
		if out, err := restore.CombinedOutput(); err != nil {
			b.Fatalf("%v\n%s", err, out)
		}
		count := countVerbs(o.front.Between(began, time.Now()))
		b.Logf("%d objects restored in %.1f s with %v", len(stored), time.Since(began).Seconds(), count)
		c := startServer(b, dir, o.Env(), "--objects", o.url).client(b)
		restored := 0
		for _, err := range c.Streams(b.Context(), "bench", "") {
			if err != nil {
				b.Fatal(err)
			}
			restored++
		}
		if restored != streams {
			b.Fatalf("%d streams were restored, want %d", restored, streams)
		}
		for i := streams - 1; i >= 0; i -= streams / 100 {
			var got []string
			for r, err := range c.Read(b.Context(), smallName(i).String(), sdk.FromStart()) {
				if err != nil {
					b.Fatal(err)
				}
				got = append(got, string(r.Value))
			}
			if want := []string{smallValue(i, 0)}; !slices.Equal(got, want) {
				b.Fatalf("restored stream %d = %q, want %q", i, got, want)
			}
		}
		figure(b, float64(count["GET"]+count["HEAD"]))
	}
}

func countVerbs(requests []front.Request) map[string]int {
	count := map[string]int{}
	for _, r := range requests {
		count[r.Verb]++
	}
	return count
}
