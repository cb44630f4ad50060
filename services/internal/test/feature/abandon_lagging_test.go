package feature_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// lagging is a shard whose leader goes on archiving after the replica that will survive has stopped.
type lagging struct {
	world
	id               meta.ShardID
	leader, survivor *nodetest.Node
	records          []string
	known            *tiering.Manifest // the last that the survivor knows to be confirmed
}

// laggingSegment is the size of a record that gets its own segment.
const laggingSegment = 16 << 10

func runLagging(t *testing.T, name string, test func(*lagging)) {
	t.Run(name, func(t *testing.T) {
		flags := []string{"--hibernate-after=1m", "--snapshot-every=0", "--shared-below=8KiB", "--sweep-grace=1s", "--sweep-interval=1s"}
		run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(_ *testing.T, w world) {
			l := &lagging{world: w, id: w.Create("n/a", 1)[0]}
			l.Commit(l.id, "g", 0) // The slice of this mark has no record that would keep it.
			l.wake()
			test(l)
		})
	})
}

// wake appends after a hibernation, so that the logs begin after the mark which they know.
func (l *lagging) wake() {
	l.AwaitHibernation(l.id)
	l.known = l.newest()
	l.Append(l.id, l.record(1))
	l.leader = l.Leader(l.id)
	l.survivor = l.leader.Others()[1] // Clients use the first broker.
}

func (l *lagging) record(size int) string {
	value := fmt.Sprint(len(l.records), strings.Repeat(".", size))
	l.records = append(l.records, value)
	return value
}

func (l *lagging) newest() *tiering.Manifest {
	d, err := l.Any().Broker.Describe(l.Context(), l.id)
	l.Must(err)
	return d.Archive
}

func (l *lagging) archive(records, size int) {
	for range records {
		l.Archive(l.id, l.record(size))
	}
	time.Sleep(time.Second)
	l.known = l.newest()
}

// upload makes the leader begin a round.
func (l *lagging) upload() {
	ctx, cancel := context.WithTimeout(l.Context(), 10*time.Millisecond)
	defer cancel()
	_ = l.Leader(l.id).Broker.Archive(ctx, l.id) // A caller that kept waiting would cause a second round.
}

// missConfirmation stops the survivor while the leader stores a mark under a prefix. Its last record is not in that mark.
func (l *lagging) missConfirmation(prefix string) {
	l.leader.Faults.Inject(fault.Fault{Op: fault.Put, Key: prefix, Delay: 3 * time.Second})
	l.upload()
	time.Sleep(2 * time.Second)
	l.leader.Faults.Inject(fault.Fault{Op: fault.Put, Key: "packs/", Times: -1, Delay: time.Hour})
	l.Append(l.id, l.record(1))
	time.Sleep(100 * time.Millisecond)
	l.survivor.Kill()
}

// missMark stops the survivor when it has a record that lies between a sealed range and its mark.
func (l *lagging) missMark() {
	time.Sleep(5 * time.Second)
	l.Delay(100*time.Millisecond, 0)
	go l.Archive(l.id, l.record(1))
	time.Sleep(50 * time.Millisecond)
	go l.Append(l.id, l.record(1)) // It commits after the seal.
	for range 2000 {
		time.Sleep(time.Millisecond)
		if view, _ := l.survivor.Broker.ReplicaView(l.id); int(view.Next) == len(l.records) {
			break
		}
	}
	time.Sleep(20 * time.Millisecond)
	l.survivor.Kill()
	time.Sleep(time.Second)
	l.Delay(0, 0)
}

// missMerge stops the survivor while the leader uploads a merged segment.
func (l *lagging) missMerge() {
	l.archive(7, laggingSegment)
	l.leader.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Skip: 1, Delay: 3 * time.Second})
	l.archive(1, laggingSegment)
	l.Append(l.id, l.record(1))
	time.Sleep(time.Second)
	l.survivor.Kill()
}

// missMarkOfBase stops the survivor while it catches up from the leader's base, before it has that base's mark.
func (l *lagging) missMarkOfBase() {
	l.survivor.Kill()
	l.Append(l.id, l.record(laggingSegment))
	sealed := meta.Offset(len(l.records))
	l.leader.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Delay: 3 * time.Second})
	l.upload()
	time.Sleep(time.Second)
	for range 4 { // These precede the mark, and do not fit into one message.
		l.Append(l.id, l.record(512<<10))
	}
	time.Sleep(5 * time.Second)
	l.Delay(100*time.Millisecond, 0)
	l.survivor.Start()
	view, _ := l.survivor.Broker.ReplicaView(l.id)
	for i := 0; i < 2000 && view.Next <= sealed; i++ {
		time.Sleep(10 * time.Millisecond)
		view, _ = l.survivor.Broker.ReplicaView(l.id)
	}
	time.Sleep(20 * time.Millisecond)
	l.survivor.Kill()
	l.Delay(0, 0)
	if view.Start <= view.ArchivedEnd || view.Last >= l.newest().Mark {
		l.T.Fatalf("the survivor is %+v, want it to have the leader's base without the mark", view)
	}
	l.records = l.records[:view.Next]
}

// loseOthers leaves only the survivor running, and returns the request that abandons the others.
func (l *lagging) loseOthers() *v1.AbandonShardRequest {
	time.Sleep(20 * time.Second)
	request := &v1.AbandonShardRequest{Stream: "n/a"}
	for _, n := range l.survivor.Others() {
		self, _ := n.Broker.Identity()
		request.Lost = append(request.Lost, self.Storage.String())
	}
	l.Kill()
	l.survivor.Flags = append(l.survivor.Flags, "--hibernate-after=0") // A hibernation would replace all replicas.
	l.survivor.Start()
	view, _ := l.survivor.Broker.ReplicaView(l.id)
	base := l.newest()
	if base.Mark <= l.known.Mark || view.Last < base.ArchivedEnd-1 {
		l.T.Fatalf("the newest mark is %d and ends at LSN %d, want one after mark %d that ends within the survivor's log %+v", base.Mark, base.ArchivedEnd, l.known.Mark, view)
	}
	return request
}

// collect runs the compactor, and checks that the mark which the survivor knows has lost an object.
func (l *lagging) collect() {
	for range 3 {
		time.Sleep(time.Minute)
		l.Must(l.survivor.Broker.Compactor().Round(l.Context()))
	}
	store, err := tiering.New(tiering.Options{Bucket: l.Bucket, Cluster: meta.ClusterID{1}})
	l.Must(err)
	defer func() { _ = store.Close() }()
	m, err := store.LoadManifest(l.Context(), l.id, l.known.ID())
	if err == nil && len(m.Segments) > 0 { // The manifest before a merge outlasts its segments.
		_, err = l.Bucket.Head(l.Context(), m.Segments[0].Key)
	}
	if !tiering.MayBeAbsent(err) {
		l.T.Errorf("reading mark %d = %v, want it to be collected", l.known.Mark, err)
	}
}

func (l *lagging) abandon(request *v1.AbandonShardRequest) {
	_, err := l.survivor.Client.Cluster.AbandonShard(l.Context(), request)
	l.Must(err)
}

func (l *lagging) wantNoRepair() {
	l.T.Helper()
	r, err := l.Leader(l.id).Broker.Archiver().RepairWith(l.Context(), l.id, archive.RepairOptions{})
	if err != nil || r.Start > 0 || len(r.Gaps) > 0 || r.ManifestRebuilt || r.Rewritten > 0 {
		l.T.Errorf("repair = %+v, %v, want nothing to do", r, err)
	}
}

// wantArchived checks that the shard can be archived, and that the bucket then has every record.
func (l *lagging) wantArchived() {
	l.archive(1, 1)
	l.Holds(l.id, l.records...)
	l.wantNoRepair()
	restored, _ := l.restored("")
	restored.Holds(l.id, l.records...)
}

func TestAnAbandonedShardArchivesAlthoughItsSurvivorMissedAnUpload(t *testing.T) {
	for name, miss := range map[string]func(*lagging){
		"the mark": func(l *lagging) {
			time.Sleep(time.Second)
			l.survivor.Kill()
			l.upload()
		},
		"the mark after its last record": (*lagging).missMark,
		"the confirmation":               func(l *lagging) { l.missConfirmation("packs/") },
		"the confirmation of a joined slice": func(l *lagging) {
			l.wake()
			other := l.Create("n/b", 1)[0]
			for range 10 { // The compactor rewrites packs once it has enough of one size.
				l.Archive(other, "0.")
			}
			l.missConfirmation("packs/")
		},
		"the confirmation of a merged segment": func(l *lagging) {
			l.archive(7, laggingSegment)
			l.Append(l.id, l.record(laggingSegment))
			l.missConfirmation("manifests/")
		},
		"the mark of a merged segment": func(l *lagging) {
			l.archive(7, laggingSegment)
			l.Append(l.id, l.record(laggingSegment))
			l.missConfirmation("streams/")
		},
		"a merge": (*lagging).missMerge,
		"the mark of the leader's base": func(l *lagging) {
			l.survivor.Kill()
			l.Archive(l.id, l.record(1)) // This slice supersedes the one that the survivor knows.
			l.missMarkOfBase()
		},
	} {
		runLagging(t, "it has missed "+name, func(l *lagging) {
			miss(l)
			request := l.loseOthers()
			l.collect()
			// The first attempts to archive fail, and the broker restarts between them.
			for _, prefix := range []string{"manifests/", "packs/"} {
				l.survivor.Faults.Inject(fault.Fault{Op: fault.Put, Key: prefix, Times: -1, Before: bucket.ErrDenied})
			}
			l.abandon(request)
			l.wantNoRepair()
			l.upload()
			time.Sleep(10 * time.Second)
			l.wantNoRepair()
			l.survivor.Kill()
			l.survivor.Faults.Clear()
			l.survivor.Start()
			l.wantArchived()
			time.Sleep(time.Minute)
			l.Must(l.survivor.Broker.Compactor().Round(l.Context()))
			if faults := nodetest.Faults(l.T, l.Bucket); len(faults) > 0 {
				l.T.Errorf("fsck finds %v, want nothing", faults)
			}
			l.wantArchived()
		})
	}
}

func TestAReplicaThatJoinsAnAbandonedShardFollowsItsMarks(t *testing.T) {
	for name, miss := range map[string]func(*lagging){
		"a mark":                        (*lagging).missMark,
		"a merge":                       (*lagging).missMerge,
		"the mark of the leader's base": (*lagging).missMarkOfBase,
		"nothing since a hibernation":   func(l *lagging) { l.known = &tiering.Manifest{} },
	} {
		runLagging(t, "the survivor has missed "+name, func(l *lagging) {
			miss(l)
			request := l.loseOthers()
			joiner := l.NewNode()
			joiner.Start()
			l.NewNode().Start()
			time.Sleep(time.Minute)
			l.survivor.Faults.Inject(fault.Fault{Op: fault.Put, Key: "packs/", Times: -1, Delay: 5 * time.Second})
			l.abandon(request)
			time.Sleep(30 * time.Second)
			if view, _ := joiner.Broker.ReplicaView(l.id); int(view.Next) != len(l.records) {
				l.T.Fatalf("the new replica is %+v, want %d records", view, len(l.records))
			}
			l.archive(2, 1)
			time.Sleep(5 * time.Second)
			if view, _ := joiner.Broker.ReplicaView(l.id); view.ArchivedEnd != l.known.ArchivedEnd {
				l.T.Fatalf("the new replica is %+v, want the archived end %d", view, l.known.ArchivedEnd)
			}
			l.Lead(joiner, l.id)
			l.wantArchived()
		})
	}
}

func TestAnAbandonedShardRepairsItselfIfItsLogCannotReplaceItsBase(t *testing.T) {
	runLagging(t, "the first manifest is lost", func(l *lagging) {
		l.Delete(l.id)
		l.id, l.records, l.known = l.LedBy(l.leader, "n/a"), []string{"first"}, &tiering.Manifest{}
		l.Append(l.id, l.record(1))
		l.missMarkOfBase()
		request := l.loseOthers()
		key := tiering.ManifestKey(l.id, l.newest().ID())
		l.survivor.Faults.Inject(fault.Fault{Op: fault.Put, Key: "manifests/", Times: -1, Before: bucket.ErrDenied})
		l.abandon(request)
		l.wantNoRepair()
		l.survivor.Kill()
		l.survivor.Faults.Clear()
		l.Must(l.Bucket.Delete(l.Context(), []string{key}))
		l.survivor.Start()
		l.wantArchived()
	})
}

func TestAnAbandonedShardArchivesAgainWhatItsBaseHasLost(t *testing.T) {
	runLagging(t, "a slice is corrupt and its parent is gone", func(l *lagging) {
		value := l.record(5)
		l.Append(l.id, value)
		l.missConfirmation("packs/")
		request := l.loseOthers()
		l.collect()
		harmed := false
		for _, key := range l.Keys("packs/") {
			data, _, err := l.Bucket.Load(l.Context(), key, 1<<20)
			l.Must(err)
			if at := bytes.Index(data, []byte(value)); at >= 0 {
				data[at], harmed = 'x', true
				_, err = l.Bucket.Put(l.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
				l.Must(err)
			}
		}
		if !harmed {
			l.T.Fatalf("no pack has the record %q", value)
		}
		l.abandon(request)
		l.wantArchived()
	})
	for _, prefix := range []string{"streams/", "manifests/"} {
		runLagging(t, "the survivor stops before "+prefix, func(l *lagging) {
			l.archive(1, laggingSegment)
			l.Append(l.id, l.record(laggingSegment))
			l.missConfirmation(prefix)
			request := l.loseOthers()
			l.Must(l.Bucket.Delete(l.Context(), []string{l.newest().Segments[1].Key}))
			l.abandon(request)
			l.wantArchived()
		})
	}
}
