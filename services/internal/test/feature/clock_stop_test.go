package feature_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

// laptop is one broker whose bucket has no clock, as a directory has none.
type laptop struct {
	*nodetest.Cluster
	ahead *atomic.Int64
}

func onLaptop(t *testing.T, flags []string, test func(*testing.T, laptop)) {
	var ahead atomic.Int64
	tune := func(n *nodetest.Node, o *node.Options) {
		nodetest.ShiftedClocks(&ahead)(n, o)
		o.Bucket = struct{ bucket.Bucket }{o.Bucket}
	}
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: flags, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		test(t, laptop{c, &ahead})
	})
}

// stopOvernight moves only the wall clock, so it also stands for a clock that is wrong after a restart.
func (l laptop) stopOvernight() {
	l.Must(l.Nodes[0].Stop())
	l.ahead.Add(int64(16 * time.Hour))
	l.Start()
}

func (l laptop) retaining(name string, age time.Duration) meta.ShardID {
	settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(age)}
	id := l.CreateWith(&varvev1.CreateStreamRequest{Stream: name, Settings: settings})[0]
	l.Archive(id, "record")
	return id
}

func (l laptop) wantKept(id meta.ShardID) {
	l.T.Helper()
	if start := firstOffsetOf(l.Cluster, id); start != 0 {
		l.T.Fatalf("the first offset of %s is %d before its retention has passed, want 0", id.Stream, start)
	}
}

func (l laptop) awaitExpiry(id meta.ShardID, limit time.Duration) {
	l.T.Helper()
	l.Within(limit, "the record of "+id.Stream.String()+" expires", func() bool {
		l.Advance(30 * time.Second)
		return firstOffsetOf(l.Cluster, id) == 1
	})
}

func TestRetentionCountsRunningTimeAcrossStops(t *testing.T) {
	onLaptop(t, nil, func(t *testing.T, l laptop) {
		long := l.retaining("n/long", 30*time.Minute)
		l.stopOvernight()
		l.Advance(10 * time.Minute)
		later := l.retaining("n/later", 30*time.Minute)
		l.stopOvernight()
		if health := l.Health(); len(health.GetProblems()) > 0 || len(health.GetNotices()) != 1 {
			t.Errorf("the status after an overnight stop is {%v}, want a notice and no problem", health)
		}

		short := l.retaining("n/short", 5*time.Minute)
		l.Advance(4 * time.Minute)
		l.wantKept(short)
		l.awaitExpiry(short, 2*time.Minute)
		l.Advance(13 * time.Minute)
		l.wantKept(long)
		l.wantKept(later)

		l.stopOvernight()
		l.Advance(3 * time.Minute)
		l.wantKept(later)
		l.awaitExpiry(long, 30*time.Minute)
		l.awaitExpiry(later, 40*time.Minute)
	})
}

func TestAJumpOfALoneClockDeletesNothingEarly(t *testing.T) {
	onLaptop(t, []string{"--hibernate-after=1m"}, func(t *testing.T, l laptop) {
		id := l.retaining("n/log", 20*time.Minute)
		l.AwaitHibernation(id)
		l.ahead.Add(int64(23 * time.Hour))
		l.Advance(17 * time.Minute)
		l.wantKept(id)
		l.awaitExpiry(id, 25*time.Minute)
	})
}

func TestATTLEndsAfterAnOvernightStop(t *testing.T) {
	onLaptop(t, nil, func(t *testing.T, l laptop) {
		id := l.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/session", Ttl: durationpb.New(20 * time.Minute)})[0]
		exists := func() bool {
			_, err := l.Any().Catalog.Stream(l.Context(), id.Stream)
			return err == nil
		}
		l.stopOvernight()
		l.Advance(19 * time.Minute)
		if !exists() {
			t.Fatal("the stream is gone after 19 of 20 minutes")
		}
		l.Within(6*time.Minute, "the stream expires", func() bool { return !exists() })
	})
}

func TestSnapshotsAreTakenDespiteDailyStops(t *testing.T) {
	onLaptop(t, []string{"--snapshot-every=10m"}, func(t *testing.T, l laptop) {
		l.retaining("n/log", time.Hour)
		l.Snapshot()
		for day, want := range []int{1, 2} {
			l.stopOvernight()
			l.Advance(7 * time.Minute)
			rows, err := l.Any().Catalog.Snapshots().List(l.Context())
			l.Must(err)
			if len(rows) != want {
				t.Fatalf("there are %d snapshots after %d minutes of running time, want %d", len(rows), 7*(day+1), want)
			}
		}
	})
}

func TestCompactionContinuesAfterAnOvernightStop(t *testing.T) {
	onLaptop(t, nil, func(t *testing.T, l laptop) {
		settings := &varvev1.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(20 * time.Minute)}
		id := l.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/prices", Settings: settings})[0]
		for _, value := range []string{"old", "new"} {
			l.AppendBatch(id, nodetest.Encode(t, batch.None, batch.Record{Key: []byte("k"), Value: []byte(value)}))
		}
		l.stopOvernight()
		l.Advance(18 * time.Minute)
		l.Holds(id, "old", "new")
		l.Within(70*time.Minute, "the old value is removed", func() bool {
			l.Advance(time.Minute)
			return len(l.Read(id, 0)) == 1
		})
	})
}
