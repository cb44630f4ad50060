package feature_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// restored returns a cluster on a copy of the bucket, and what the restore has said.
func (w world) restored(snapshot string) (world, string) {
	c, result := w.Restored(nodetest.CloneBucket(w.T, w.Bucket), restore.Options{Snapshot: snapshot})
	return in(c), strings.Join(result.Notices, "\n")
}

func (w world) undelete(snapshot, stream, as string) {
	w.Eventually("the undelete is done", func() bool {
		r, err := w.Any().Client.Cluster.UndeleteStream(w.Context(), &v1.UndeleteStreamRequest{Stream: stream, Snapshot: snapshot, As: as, RequestId: as})
		w.Must(err)
		return r.GetDone()
	})
}

// pipeline copies n/in to n/middle, and that to n/out. With feed, it also appends to n/in and n/twin together.
func (w world) pipeline(o sdk.TransactOptions, feed bool) (stop func()) {
	ctx, cancel := context.WithCancel(w.T.Context())
	var stages sync.WaitGroup
	stages.Go(func() { w.copyAll(ctx, "n/in", "n/middle", o) })
	stages.Go(func() { w.copyAll(ctx, "n/middle", "n/out", o) })
	stages.Go(func() {
		for i, tick := 0, time.Tick(130*time.Millisecond); feed && ctx.Err() == nil; i++ {
			r := sdk.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)}
			_ = w.client.Transact(ctx, func(tx *sdk.Tx) error {
				_ = tx.Append(ctx, "n/in", r)
				<-tick
				return tx.Append(ctx, "n/twin", r)
			}, o)
		}
	})
	stop = func() {
		cancel()
		stages.Wait()
	}
	w.T.Cleanup(stop)
	return stop
}

// Rows: X13, X14
func TestARestoreUnderLoadKeepsTransactionsWhole(t *testing.T) {
	for _, mode := range nodetest.Sized([]string{"0", "1MiB", "archive"}, []string{"1MiB"}) {
		o, flags := sdk.TransactOptions{Archive: true}, []string{"--snapshot-every=0"}
		if mode != "archive" {
			o.Archive, flags = false, append(flags, "--shared-below="+mode)
		}
		run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, w world) {
			for _, name := range []string{"n/in", "n/twin", "n/middle", "n/out"} {
				w.Create(name, 2)
			}
			for i, n := range w.Nodes { // Commits go on while the shards are captured, each at another time.
				n.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1, Delay: time.Duration(i+1) * 100 * time.Millisecond})
			}
			stop := w.pipeline(o, true)
			w.Eventually("records reach the end", func() bool { return len(w.values("n/out")) > 2 })
			snapshot := ""
			if !o.Archive {
				snapshot = w.Snapshot()
			}
			w.Kill()
			stop()
			first, notices := w.restored(snapshot)
			if !o.Archive && strings.Contains(notices, "torn") {
				t.Errorf("the restore says %q, want an atomic snapshot", notices)
			}
			first.Kill()
			w, _ = first.restored("")
			w.pipeline(sdk.TransactOptions{}, false)
			w.awaitCopy("n/twin", "n/out")
			w.awaitCopy("n/in", "n/out")
			if len(w.values("n/out")) <= 2 {
				t.Error("the restore has lost committed records")
			}
		})
	}
}

// Rows: X4, X13, X15, X16
func TestOpenTransactionsAreAbortedInACopy(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, w world) {
		a, b := w.Create("n/a", 1)[0], w.Create("n/b", 1)[0]
		w.commit("1", "n/a")
		end := w.begin(patient, "open", "n/a")
		w.Append(a, "2")
		snapshot := w.Snapshot()
		w.begin(patient, "unknown", "n/b") // The coordinator's archive lacks it.
		w.Archive(b, "3")
		plain, notices := w.restored("")
		if !strings.Contains(notices, b.String()) || !strings.Contains(notices, "--snapshot "+snapshot) {
			t.Errorf("the restore says %q, want the shard of n/b and the snapshot", notices)
		}
		plain.want("n/a", "1", "2")
		plain.want("n/b", "3")

		w.CreateNamespace("other")
		w.undelete(snapshot, "n/a", "other/a")
		w.Must(end(nil))
		w.commit("4", "other/a")
		w.want("other/a", "1", "2", "4")
		w.want("n/a", "1", "open", "2")
		w.Snapshot()
		exact, _ := w.restored(snapshot)
		exact.want("n/a", "1", "2")
	})
}

// Rows: X13
func TestASnapshotSaysThatItIsNotAtomic(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--snapshot-every=0", "--shared-below=0"}}, func(t *testing.T, w world) {
		w.Create("n/a", 1)
		end := w.begin(sdk.TransactOptions{ID: "id", Archive: true, Timeout: 15 * time.Minute}, "1", "n/a")
		heal := w.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "transactions", Times: -1, Delay: 20 * time.Second})
		committed := make(chan error)
		go func() { committed <- end(nil) }()
		w.Eventually("the commit is decided", func() bool {
			d, _ := w.client.DescribeTransaction(w.Context(), "n/id")
			return d.GetState() == "committing"
		})
		slow := w.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "/n/a", Times: -1, Delay: 20 * time.Second})
		w.Snapshot()
		heal()
		slow()
		w.Must(<-committed)
		w.Snapshot()
		list, err := w.client.Snapshots(w.Context(), "")
		if w.Must(err); slices.IndexFunc(list, func(s *sdk.Snapshot) bool { return !s.GetNotAtomic() }) != 1 {
			t.Errorf("snapshots = %v, want only the second to be atomic", list)
		}
	})
}

// lostCut loses the answer to the first cut that a broker asks of another.
type lostCut struct {
	facade.Forwarder
	lost *atomic.Bool
}

type lostCutPeers struct {
	facade.Peers
	lost *atomic.Bool
}

func (p lostCutPeers) Forwarder(to api.Hop) facade.Forwarder {
	return lostCut{p.Peers.Forwarder(to), p.lost}
}

func (f lostCut) CallTransactionPeer(ctx context.Context, id meta.ShardID, call transactionapi.TransactionCall) (transactionapi.TransactionReply, error) {
	r, err := f.Forwarder.CallTransactionPeer(ctx, id, call)
	if _, cuts := call.(transactionapi.CutCall); cuts && err == nil && !f.lost.Swap(true) {
		return r, api.OutcomeUnknown(meta.ErrUnavailable)
	}
	return r, err
}

// A second cut could come from another coordinator, and be later than the one that some shards have used. Rows: X13
func TestASnapshotWhoseCutIsInDoubtIsNotAtomic(t *testing.T) {
	var lost atomic.Bool
	tune := func(_ *nodetest.Node, o *node.Options) {
		o.TuneAPI = func(o *node.APIOptions) { o.Peers = lostCutPeers{o.Peers, &lost} }
	}
	run(t, nodetest.Options{Brokers: 3, Flags: []string{"--snapshot-every=0"}, Tune: tune}, func(t *testing.T, w world) {
		w.Create("n/a", 1)
		w.commit("1", "n/a")
		for _, doubtful := range []bool{true, false} {
			list, err := w.client.Snapshots(w.Context(), w.Snapshot())
			if w.Must(err); list[0].GetNotAtomic() != doubtful {
				t.Errorf("snapshot = %v, want not atomic: %v", list[0], doubtful)
			}
		}
	})
}

// Rows: X15
func TestAnExportNamesTheRecordsThatItLacks(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		a, second := w.Create("n/a", 1)[0], mem.New("second")
		w.Append(a, "1")
		end := w.begin(patient, "2", "n/a", "n/a")
		_, err := backup.Copy(t.Context(), backup.CopyOptions{From: w.Bucket, To: second, Snapshot: w.Snapshot()})
		w.Must(err)
		w.Must(end(nil))
		w.Kill()
		c, result := w.Restored(second, restore.Options{Logs: []restore.LogDir{w.Nodes[0].LogDir()}, LogReplicas: 1})
		in(c).want("n/a", "1")
		if notices := strings.Join(result.Notices, "\n"); !strings.Contains(notices, "open at offsets 1 to 2") {
			t.Errorf("the restore says %q, want the offsets of the transaction that it aborts", notices)
		}
	})
}

// Rows: X15
func TestARestoredCommitReachesAShardThatWakesLate(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--snapshot-every=0", "--shared-below=0"}}, func(t *testing.T, w world) {
		a, named := w.Create("n/a", 1)[0], sdk.TransactOptions{ID: "id"}
		w.Create("n/b", 1)
		end := w.begin(named, "1", "n/a")
		w.Snapshot()
		w.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "/n/a", Times: -1, Delay: time.Hour})
		w.Must(end(nil))
		w.commit("0", "n/b") // Its round also stores that the first commit has finished.
		w.Must(w.Any().Broker.Archive(w.Context(), w.log()))
		w.Kill()
		w, notices := w.restored("")
		if !strings.Contains(notices, a.String()) {
			t.Errorf("the restore says %q, want the shard of n/a", notices)
		}
		w.Must(w.begin(named, "2", "n/b")(nil))
		w.Append(a, "3")
		w.want("n/a", "1", "3")
	})
}

// Rows: X15
func TestOldLogsGiveOnlyCommittedRecords(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		a := w.Create("n/a", 1)[0]
		w.Archive(a, "1")
		w.commit("2", "n/a")
		w.abort("x", "n/a")
		w.begin(patient, "y", "n/a")
		w.Append(a, "3")
		w.Kill()
		logs := restore.Options{Logs: []restore.LogDir{w.Nodes[0].LogDir()}}
		whole, _ := w.Restored(nodetest.CloneBucket(t, w.Bucket), logs)
		in(whole).want("n/a", "1", "2", "3")

		replaced, _ := w.restored("")
		replaced.Archive(a, "4") // From now on, the logs can only be exported.
		replaced.Kill()
		_, result := replaced.Restored(replaced.Bucket, logs)
		if notices := strings.Join(result.Notices, "\n"); result.Exported != 2 || !strings.Contains(notices, "undecided.ndjson gets 1 ") {
			t.Errorf("the restore exports %d records and says %q, want two records and an undecided one", result.Exported, notices)
		}
	})
}

// Rows: X15
func TestAnAbandonAbortsOpenTransactions(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, w world) {
		a := w.Create("n/a", 1)[0]
		w.commit("1", "n/a")
		end := w.begin(patient, "x", "n/a")
		w.Append(a, "2")
		w.Advance(time.Second)
		var lost []string
		for _, n := range w.Nodes[1:] {
			self, _ := n.Broker.Identity()
			lost = append(lost, self.Storage.String())
			n.Kill()
		}
		w.Advance(30 * time.Second)
		abandon := func(id meta.ShardID) (*v1.AbandonShardResponse, error) {
			return w.Any().Client.Cluster.AbandonShard(w.Context(), &v1.AbandonShardRequest{Stream: id.Stream.String(), Shard: id.Shard, Lost: lost})
		}
		if _, err := abandon(a); err == nil || !strings.Contains(err.Error(), w.log().String()) {
			t.Fatalf("abandon = %v, want an error that names the coordinator's shard", err)
		}
		waiting, err := w.client.WaitingShards(w.Context(), string(w.Nodes[1].ID))
		if w.Must(err); len(waiting.GetShards()) != 2 || waiting.GetShards()[1].GetStream() != "n/a" {
			t.Errorf("waiting shards = %v, want the coordinator's and then that of n/a", waiting)
		}
		for _, id := range []meta.ShardID{w.log(), a} {
			if r, err := abandon(id); !r.GetMayTearTransactions() {
				t.Fatalf("abandon of %s = %v, %v, want a warning", id, r, err)
			}
		}
		w.want("n/a", "1", "2")
		w.wantError(end(nil), sdk.ErrTransactionAborted)
	})
}
