package bench

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// storeDelay is added to every request to the object store in the rows about shared objects.
const storeDelay = 30 * time.Millisecond

// simulate runs f on a simulated clock. Package synctest needs a *testing.T, which a benchmark
// can only get from a nested run of tests.
func simulate(b *testing.B, f func(*testing.T)) {
	all := func(_, _ string) (bool, error) { return true, nil }
	if !testing.RunTests(all, []testing.InternalTest{{Name: "simulation", F: func(t *testing.T) { synctest.Test(t, f) }}}) {
		b.Fatal("the simulation failed")
	}
}

// simulation is one broker with the server's default settings. Its catalog, log and bucket are
// in memory. It serves the rows that only count requests.
type simulation struct {
	*node.Node
	t       *testing.T
	config  *run.Config
	kv      catalog.KV
	disk    vfs.FS
	objects *mem.Bucket
	counted *fault.Bucket
	pages   atomic.Int64 // Pages of listings after the first.
}

// pagedBucket counts the further pages of listings, each of which is a request to S3.
type pagedBucket struct {
	bucket.Bucket
	pages *atomic.Int64
}

func (p pagedBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		keys := 0
		for info, err := range p.Bucket.List(ctx, prefix, after) {
			if keys > 0 && keys%1000 == 0 {
				p.pages.Add(1)
			}
			if keys++; !yield(info, err) {
				return
			}
		}
	}
}

func newSimulation(t *testing.T, config *run.Config) *simulation {
	s := &simulation{t: t, config: config, kv: memkv.New(memkv.Options{}), disk: vfstest.NewMem(1), objects: mem.New("bench")}
	config.Broker, config.Data, config.AutoCreate = "a", "data/varve", true
	config.CacheDisk = 0 // The disk cache would use the real file system.
	s.counted = fault.New(pagedBucket{s.objects, &s.pages})
	s.counted.Inject(fault.Fault{Times: -1, Delay: storeDelay})
	s.start()
	t.Cleanup(s.kill)
	// Rounds end shortly before a multiple of the segment age, when small tails are archived.
	time.Sleep(time.Until(time.Now().Truncate(config.SegmentAge).Add(config.SegmentAge * 99 / 100)))
	return s
}

func (s *simulation) start() {
	s.Node = node.New(node.Options{
		Config: s.config, Logger: slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
		KV: s.kv, Bucket: s.counted, FS: s.disk,
		// With a transport the broker runs the controller, as a server does.
		Transport: &node.Transport{
			Probe: func(context.Context, catalog.BrokerRow) (fitness.Answer, error) { return fitness.Answer{}, nil },
			Connect: func(self peer.Identity, h peer.Handler, group *run.Group) broker.Network {
				return noAddresses{new(peer.Memory).Join(self, h, group)}
			},
		},
	})
	if err := s.Open(s.t.Context(), "a"); err != nil {
		s.kill()
		s.t.Fatal(err)
	}
}

type noAddresses struct{ peer.Transport }

func (noAddresses) Know(map[meta.BrokerID]string) {}

func (s *simulation) kill() {
	if err := s.Close(); err != nil {
		s.t.Error(err)
	}
}

// requests returns the number of requests of one kind so far, or of all for [fault.Any].
func (s *simulation) requests(op fault.Op) int64 {
	if op == fault.Any || op == fault.List {
		return s.counted.Count(op) + s.pages.Load()
	}
	return s.counted.Count(op)
}

// gets returns the number of requests so far that S3 charges as a GET.
func (s *simulation) gets() int64 {
	return s.requests(fault.Get) + s.requests(fault.Load) + s.requests(fault.Head)
}

func (s *simulation) describeRequests() string {
	return fmt.Sprintf("%d PUT, %d GET and HEAD, %d LIST, %d DELETE", s.requests(fault.Put), s.gets(), s.requests(fault.List), s.requests(fault.Delete))
}

func smallName(stream int) meta.StreamName {
	return meta.StreamName{Namespace: "bench", Name: fmt.Sprint("small-", stream)}
}

// smallValue is a record of 200 bytes.
func smallValue(stream, round int) string { return fmt.Sprintf("%0100d%0100d", stream, round) }

// round lets a period pass and appends one record to each stream, evenly spread over its last part.
// The first append creates a stream. A short spread is faster to simulate, because the broker looks
// at each shard with unarchived records once a second.
func (s *simulation) round(streams, round int, period, spread time.Duration) {
	var appends errgroup.Group
	appends.SetLimit(1000)
	began := time.Now()
	for i := range streams {
		time.Sleep(time.Until(began.Add(period - spread + spread/time.Duration(streams)*time.Duration(i))))
		appends.Go(func() error {
			stream, err := s.Broker.Streams().FindOrCreate(s.t.Context(), smallName(i), 0, false)
			if err == nil {
				records := servicetest.Batch(batch.NoProducer(), smallValue(i, round))
				_, err = servicetest.SendTo(s.t.Context(), s.Broker, stream.Shard(0), broker.Append{Batch: records, Level: replica.Quorum})
			}
			return err
		})
	}
	if err := appends.Wait(); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Until(began.Add(period)))
}

// read checks that a stream has the records of all rounds.
func (s *simulation) read(stream, rounds int) {
	found, err := s.Broker.Streams().Load(s.t.Context(), smallName(stream))
	if err != nil {
		s.t.Fatal(err)
	}
	values, err := servicetest.ReadFrom(s.t.Context(), s.Broker, found.Shard(0), 0)
	if err != nil || len(values) != rounds {
		s.t.Fatalf("stream %d has %d records, %v, want %d", stream, len(values), err, rounds)
	}
	for round, value := range values {
		if value != smallValue(stream, round) {
			s.t.Fatalf("record %d of stream %d = %q, want %q", round, stream, value, smallValue(stream, round))
		}
	}
}
