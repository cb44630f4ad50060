//go:build !race

package feature_test

import (
	"maps"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The tests of this file run over a thousand transactions, which takes minutes with the race detector.

// spill aborts transactions until a shard has another chunk, and commits a value between them.
func (w world) spill(id meta.ShardID, value string) {
	for i := range participant.ChunkRanges + 10 {
		if w.abort("x", id.Stream.String()); i == 500 {
			w.commit(value, id.Stream.String())
		}
	}
	w.Eventually("the ranges are in a chunk", func() bool {
		p, _ := w.Leader(id).Broker.Positions(w.Context(), id, "")
		return p.Transactions.HasChunks() && !p.Transactions.SpillDue()
	})
}

// snapshotWithout takes a snapshot that cannot capture a shard of n/a. A restore takes that shard's newest state.
func (w world) snapshotWithout(id meta.ShardID) string {
	w.abort("x", "n/a")
	for _, key := range []string{"/n/a", "packs/"} {
		defer w.Leader(id).Faults.Inject(fault.Fault{Op: fault.Put, Key: key, Times: -1, Before: bucket.ErrDenied})()
	}
	snapshot := w.Snapshot()
	if list, err := w.client.Snapshots(w.Context(), snapshot); err != nil || list[0].GetMissing() == 0 || list[0].GetMissingShards()[0].GetStream() != "n/a" {
		w.T.Fatalf("snapshots = %v, %v, want one that lacks the shard", list, err)
	}
	return snapshot
}

// Rows: X11
func TestARestoreDoesNotTakeChunksThatAnEarlierOneDiscarded(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(_ *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		before := w.Snapshot()
		w.spill(id, "discarded")
		w, _ = w.restored(before)
		w.spill(id, "1")
		w.Snapshot()
		w, _ = w.restored(w.snapshotWithout(id))
		w.want("n/a", "1")
	})
}

// Rows: X11
func TestASecondRestoreHasTheChunksOfAnUnreachedShard(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		empty := w.Snapshot()
		w.spill(id, "1")
		w.Snapshot()
		unreached := w.snapshotWithout(id)
		w.spill(id, "2")
		w.Snapshot()
		for range 2 {
			w, _ = w.restored(unreached)
			w.want("n/a", "1", "2")
		}

		// The shard's newest state now belongs to another history than the snapshot's chunks.
		w, _ = w.restored(empty)
		w.commit("other", "n/a")
		w.spill(id, "3")
		w.Snapshot()
		w.restoredWithLossOf(id, unreached).want("n/a", "1")
	})
}

func (w world) restoredWithLossOf(id meta.ShardID, snapshot string) world {
	c, result := w.Restored(nodetest.CloneBucket(w.T, w.Bucket), restore.Options{Snapshot: snapshot, AcceptLoss: true})
	if losses := result.Losses; len(losses) != 1 || losses[0].Shard != id {
		w.T.Errorf("losses = %v, want one of shard %s", losses, id)
	}
	return in(c)
}

func TestAnUnreachedShardDoesNotKeepTheStateOfAnEarlierSnapshot(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(_ *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.commit("1", "n/a")
		earlier := w.Snapshot()
		w.commit("2", "n/a")
		w.Snapshot()
		unreached := w.snapshotWithout(id)
		w, _ = w.restored(earlier)
		w = w.restoredWithLossOf(id, unreached)
		w.want("n/a", "1", "2")
		if _, said := w.restored(unreached); !strings.Contains(said, "another restore has discarded") {
			w.T.Errorf("the notes do not mention the other restores: %s", said)
		}

		// Here the other history has grown longer than the snapshot's.
		w, _ = w.restored(earlier)
		w.commit("x", "n/a")
		w.commit("y", "n/a")
		w.Snapshot()
		w, _ = w.restored("")
		w.restoredWithLossOf(id, unreached).want("n/a", "1", "2")
	})
}

func TestAnUnreachedShardDoesNotKeepAnOlderAndLongerHistory(t *testing.T) {
	for name, flags := range map[string][]string{"packs": nil, "segments": {"--shared-below=0"}} {
		t.Run(name, func(t *testing.T) {
			run(t, nodetest.Options{Flags: append(flags, "--snapshot-every=0")}, func(_ *testing.T, w world) {
				id := w.Create("n/a", 1)[0]
				empty := w.Snapshot()
				w.Append(id, "a", "b", "c")
				longer := w.Snapshot()
				w, _ = w.restored(empty)
				w.Append(id, "1")
				w.Snapshot()
				unreached := w.snapshotWithout(id)
				w.Archive(id, "2")
				for range 2 { // These restores continue the snapshot's history.
					w, _ = w.restored(unreached)
					w.want("n/a", "1", "2")
				}
				w, _ = w.restored(longer)
				w.restoredWithLossOf(id, unreached).want("n/a", "1")
			})
		})
	}
}

// Rows: X11
func TestARestoreIgnoresChunksThatAReplacedClusterUploadedLate(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(t *testing.T, replaced world) {
		id := replaced.Create("n/a", 1)[0]
		w, _ := replaced.restored(replaced.Snapshot())
		unreached := w.snapshotWithout(id)
		w.spill(id, "1")
		w.Snapshot()

		replaced.commit("late", "n/a")
		replaced.spill(id, "later")
		replaced.Snapshot()
		objects, err := nodetest.Objects(w.Context(), replaced.Bucket)
		w.Must(err)
		maps.DeleteFunc(objects, func(key string, _ []byte) bool {
			return !strings.Contains(key, path.Base(participant.ChunkStream(id).Name))
		})
		if len(objects) == 0 {
			t.Fatal("the replaced cluster has uploaded no chunk")
		}
		for key, data := range objects {
			_, err := w.Bucket.Put(w.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
			w.Must(err)
		}
		w, _ = w.restored(unreached)
		w.want("n/a", "1")
	})
}

func TestARestoreReportsALaterTrimOfAnUnreachedShard(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(_ *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		trim := func(before uint64) {
			_, err := w.client.Trim(w.Context(), sdk.Shard{Stream: "n/a"}, before)
			w.Must(err)
			w.Snapshot()
		}
		w.Append(id, "0", "1", "2")
		trim(1)
		unreached := w.snapshotWithout(id)
		w.Archive(id, "3")
		whole, before := w.restored(unreached)
		whole.want("n/a", "1", "2", "3")

		trim(2)
		w, after := w.restored(unreached)
		if strings.Contains(before, "trimmed") || !strings.Contains(after, "below offset 2 stay trimmed") {
			w.T.Errorf("the notes are %q and then %q, want the trim only in the latter", before, after)
		}
		w.want("n/a", "2", "3")
		w.undelete(unreached, "n/a", "n/copy")
		w.want("n/copy", "1", "2")
	})
}

// Rows: X11
func TestADiscardedStreamReturnsWithItsChunks(t *testing.T) {
	for _, journalLags := range []bool{false, true} {
		run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(_ *testing.T, w world) {
			before := w.Snapshot()
			id := w.Create("n/a", 1)[0]
			unreached := w.snapshotWithout(id)
			if w.Advance(time.Minute); journalLags {
				w.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "journal/", Times: -1, Before: bucket.ErrDenied})
			}
			w.spill(id, "1")
			w.abort("x", "n/a") // A spill alone does not make the shard upload its state.
			w.Must(w.Any().Broker.Archive(w.Context(), id))
			w.Advance(time.Minute)
			w, _ = w.restored(before)
			w, _ = w.restored(unreached)
			w.want("n/a", "1")
		})
	}
}

// Rows: X11
func TestManyAbortsLeaveTheStateAndStayHidden(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--shared-below=0"}}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		unreached := w.snapshotWithout(id)
		w.spill(id, "1")
		w.want("n/a", "1")
		w.AwaitHibernation(id)
		w.want("n/a", "1")
		snapshot := w.Snapshot()
		for _, from := range []string{"", snapshot, unreached} {
			c, _ := w.restored(from)
			c.want("n/a", "1")
		}
		w.Delete(id)
		w.undelete(snapshot, "n/a", "n/b")
		w.want("n/b", "1")
		if _, err := w.Any().Catalog.Stream(w.Context(), participant.ChunkStream(id)); err == nil {
			t.Error("the chunks have outlived their stream")
		}
	})
}

// The page would take 20 seconds, and a poll has five, in which it must also load the aborted ranges.
func TestAQueueDeliversFromManySmallObjects(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--cache-memory=4KiB", "--cache-disk=0", "--hibernate-after=1m"}}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.spill(id, "first")
		for range 40 {
			w.Archive(id, "more")
		}
		w.AwaitHibernation(id)
		w.Any().Faults.Inject(fault.Fault{Times: -1, Delay: 400 * time.Millisecond})
		receive := &v1.ReceiveRequest{Stream: "n/a", Group: "q", MaxRecords: 1}
		w.Eventually("the queue delivers", func() bool {
			r, err := w.Any().Client.Queues.Receive(w.Context(), receive)
			return err == nil && len(r.GetDeliveries()) == 1
		})
	})
}
