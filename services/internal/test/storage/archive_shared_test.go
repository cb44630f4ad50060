package storage_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/wal"
)

// startSlicing starts a broker that archives soon; see [brokertest.Slicing].
func startSlicing(t *testing.T, o nodetest.Options) *nodetest.Node {
	t.Helper()
	return nodetest.StartNode(t, brokertest.Slicing(o))
}

// leaderPackPut matches the upload of a leader's pack.
func leaderPackPut(c fault.Call) bool {
	key, err := pack.ParseKey(c.Key)
	return c.Op == fault.Put && err == nil && key.Kind == pack.Uploaded
}

// requestLog records a node's requests to the bucket, other than checks of the claim.
type requestLog struct {
	mu    sync.Mutex
	calls []fault.Call
}

func logRequests(nodes ...*nodetest.Node) *requestLog {
	l := &requestLog{}
	for _, n := range nodes {
		n.Faults.Watch(func(c fault.Call) {
			l.mu.Lock()
			defer l.mu.Unlock()
			if !strings.HasPrefix(c.Key, "claims/") && !strings.HasPrefix(c.Key, "journal/") {
				l.calls = append(l.calls, c)
			}
		})
	}
	return l
}

// take returns how many packs were uploaded since the last call, and the other requests.
func (l *requestLog) take() (packs int, others []fault.Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := len(l.calls)
	others, l.calls = slices.DeleteFunc(l.calls, leaderPackPut), nil
	return all - len(others), others
}

// newestInBucket returns a shard's newest manifest as a reader without any log finds it.
func newestInBucket(t *testing.T, n *nodetest.Node, id meta.ShardID) *tiering.Manifest {
	t.Helper()
	m, err := n.Store.Newest(t.Context(), id, brokertest.Row(t, n, id).Lineage, tiering.ManifestID{})
	if err != nil || m == nil {
		t.Fatalf("newest manifest of %s = %v, %v, want one", id, m, err)
	}
	return m
}

// Rows: S4
func TestSlowStreamsShareOnePackPerSegmentAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1))
		ids := brokertest.ManyStreams(n, nodetest.Sized(200, 50), catalog.StreamConfig{})
		n.Archive(n.Create("users/first"), "This upload publishes the root.")
		time.Sleep(brokertest.SliceAge + 2*time.Second)
		requests := logRequests(n)
		for round := range 3 {
			for _, id := range ids {
				n.Append(id, fmt.Sprint(round))
				time.Sleep(brokertest.SliceAge / 2 / time.Duration(len(ids)))
			}
			time.Sleep(brokertest.SliceAge / 2)
			brokertest.WantArchived(t, n, ids...)
			if packs, others := requests.take(); packs != 1 || len(others) > 0 {
				t.Fatalf("round %d: %d packs and the requests %v, want one pack alone", round, packs, others)
			}
		}
		time.Sleep(5 * brokertest.SliceAge)
		if packs, others := requests.take(); packs > 0 || len(others) > 0 {
			t.Errorf("idle shards caused %d packs and the requests %v, want none", packs, others)
		}
		for _, id := range ids {
			brokertest.Want(t, n.Read(id, 0), "0", "1", "2")
		}
	})
}

func TestSomeTailsKeepTheirOwnSegments(t *testing.T) {
	for name, c := range map[string]struct {
		options nodetest.Options
		config  catalog.StreamConfig
		bytes   int
	}{
		"a large tail":       {options: brokertest.Slicing(options(1)), bytes: brokertest.SliceLimit},
		"a full segment":     {options: options(1), config: catalog.StreamConfig{SegmentBytes: 1 << 20}, bytes: 1 << 20},
		"a compacted stream": {options: brokertest.Slicing(options(1)), config: catalog.StreamConfig{Compact: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, c.options.WithFlags("--wal-file-size=4MiB"))
				id := n.CreateWith("logs/app", c.config)
				data, err := new(batch.Codec).Encode([]batch.Record{{Key: []byte("k"), Value: make([]byte, c.bytes), Time: 1}}, batch.None, batch.NoProducer())
				if err == nil {
					_, err = n.Send(t.Context(), id, broker.Append{Batch: data, Level: replica.Archive})
				}
				if err != nil {
					t.Fatal(err)
				}
				if packs, m := n.Cluster().Keys(pack.Folder), newestInBucket(t, n, id); len(packs) > 0 || len(m.Segments) != 1 {
					t.Errorf("the bucket has the packs %v and %d segments, want one segment alone", packs, len(m.Segments))
				}
			})
		})
	}
}

func TestAppendsThatWaitForTheBucketShareTenPacksASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(1)
		o.Latency = &nodetest.Latency{Write: 30 * time.Millisecond} // An upload ends before the next one is due.
		n := startSlicing(t, o)
		ids := brokertest.ManyStreams(n, 20, catalog.StreamConfig{})
		n.Archive(ids[0], "This upload publishes the root.")
		requests, end := logRequests(n), time.Now().Add(2*time.Second)
		var producers sync.WaitGroup
		var acknowledged atomic.Int64
		for i, id := range ids {
			producers.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(time.Duration(i) * time.Millisecond)
					if _, err := n.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "x"), Level: replica.Archive}); err != nil {
						t.Error(err)
						return
					}
					acknowledged.Add(1)
				}
			})
		}
		producers.Wait()
		if packs, others := requests.take(); packs > 22 || len(others) > 0 || acknowledged.Load() < int64(packs*len(ids)*3/4) {
			t.Errorf("%d appends in 2 s took %d packs and the requests %v, want at most 22 packs, each with most streams", acknowledged.Load(), packs, others)
		}
	})
}

// unreachableKV is a catalog whose reads of streams hang while it is down.
type unreachableKV struct {
	kvstore.KV
	down *atomic.Bool
}

func (k *unreachableKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if k.down.Load() && strings.Contains(key, "users") {
		<-ctx.Done()
		return kvstore.KeyValue{}, false, 0, ctx.Err()
	}
	return k.KV.Get(ctx, key)
}

// Rows: S4
func TestS4_SlicesNeedNoReadOfCatalogOrBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		unreachable := func(_ *nodetest.Node, kv kvstore.KV) kvstore.KV { return &unreachableKV{kv, &down} }
		n := startSlicing(t, options(1).With(nodetest.WrapCatalog(unreachable)))
		ids := brokertest.ManyStreams(n, 20, catalog.StreamConfig{SegmentAge: 2 * time.Minute})
		for _, id := range ids[:10] {
			n.Archive(id, "before the restart")
		}
		n.Kill()
		n.Start()
		n.Archive(n.Create("logs/first"), "This upload checks the root.")
		n.Faults.Inject(fault.Fault{Times: -1, Match: func(c fault.Call) bool { return c.Op != fault.Put && !strings.HasPrefix(c.Key, "claims/") }})
		for _, id := range ids {
			n.Append(id, "after the restart")
		}
		down.Store(true)
		brokertest.AwaitArchived(n, 2*time.Minute+2*time.Second, ids...)
		down.Store(false)
		n.Faults.Clear()
		brokertest.WantArchived(t, n, ids...)
		for _, id := range ids {
			row, err := n.Catalog.Stream(t.Context(), id.Stream)
			if got := newestInBucket(t, n, id).Row; err != nil || !slices.Equal(got, catalog.EncodeStream(row)) {
				t.Errorf("the slice has the row %s, want %s (%v)", got, catalog.EncodeStream(row), err)
			}
		}
	})
}

// Settings that were changed through another broker reach every shard with a backlog, not only the
// first ones that the scheduler examines.
func TestChangedSettingsReachTheSlicesOfAllStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1))
		ids := brokertest.ManyStreams(n, 100, catalog.StreamConfig{SegmentAge: time.Hour})
		changed := catalog.StreamConfig{SegmentAge: 65 * time.Second}
		for _, id := range ids {
			n.Append(id, "0")
			if _, err := n.Catalog.Streams().Update(t.Context(), id.Stream, changed, 0); err != nil {
				t.Fatal(err)
			}
		}
		brokertest.AwaitArchived(n, changed.SegmentAge+time.Second, ids...)
		if row, err := catalog.DecodeStream(newestInBucket(t, n, ids[99]).Row); err != nil || !row.Config.Equal(changed) {
			t.Errorf("the slice has the settings %+v (%v), want %+v", row.Config, err, changed)
		}
	})
}

// Half of the shards of a pack in flight get another leader, which archives them again. The old
// leader's upload then succeeds or fails.
//
// Rows: S2, S14
func TestLeadershipChangesForSomeShardsOfAPack(t *testing.T) {
	for _, outcome := range []error{nil, meta.ErrUnavailable} {
		t.Run(fmt.Sprint(outcome), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, brokertest.Slicing(options(3)))
				old, next := c.Nodes[0], c.Nodes[1]
				ids := brokertest.ManyStreams(old, 4, catalog.StreamConfig{})
				for _, id := range ids {
					c.Nodes.Append(id, "0")
					c.Lead(old, id)
					c.Nodes.Archive(id, "1")
				}
				hold := old.Faults.Hold(fault.Fault{Match: leaderPackPut, Before: outcome})
				defer hold.Release()
				for _, id := range ids {
					c.Nodes.Append(id, "2")
				}
				<-hold.Arrived()
				requests := logRequests(next)
				for _, id := range ids[:2] {
					if v := brokertest.ViewOf(t, old, id); v.Marks != 1 {
						t.Fatalf("%s has %d unconfirmed marks while its pack is in flight, want 1", id, v.Marks)
					}
					c.Lead(next, id)
					c.Nodes.Archive(id, "3")
				}
				if _, others := requests.take(); slices.ContainsFunc(others, func(c fault.Call) bool { return strings.Contains(c.Key, "users") }) {
					t.Errorf("the new leader made the requests %v, want none for a single shard", others)
				}
				hold.Release()
				for _, id := range ids[2:] {
					c.Nodes.Archive(id, "3")
				}
				time.Sleep(time.Minute)
				for _, id := range ids {
					brokertest.WantArchived(t, c.Leader(id), id)
					brokertest.Want(t, c.Nodes.Read(id, 0), "0", "1", "2", "3")
				}
				if states := old.Broker.Archiver().States(); len(states) > 0 {
					t.Errorf("the old leader reports %+v, want nothing", states)
				}
				brokertest.WantInBucket(t, c, ids[0], "0", "1", "2", "3")
			})
		})
	}
}

// Rows: S14
func TestRefusedPacksAreReportedAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log brokertest.Journal
		o := options(1)
		o.Logger = log.Logger()
		n := startSlicing(t, o)
		ids := brokertest.ManyStreams(n, 5, catalog.StreamConfig{})
		allow := n.Faults.Inject(fault.Fault{Match: leaderPackPut, Times: -1})
		for _, id := range ids {
			n.Append(id, "0")
		}
		time.Sleep(2 * brokertest.SliceAge)
		for _, id := range ids {
			n.Append(id, "1")
		}
		n.Archive(n.Create("logs/large"), strings.Repeat("x", brokertest.SliceLimit))
		time.Sleep(2 * brokertest.SliceAge)
		states := n.Broker.Archiver().States()
		if len(states) != len(ids) || states[0].Err == nil || !log.Has("uploading a pack failed") {
			t.Errorf("states = %+v, want an error for each of %d shards, and a warning in the log", states, len(ids))
		}
		if v := brokertest.ViewOf(t, n, ids[0]); v.Marks != 1 || v.Droppable != 1 {
			t.Errorf("%d unconfirmed marks, and entries below LSN %d may be dropped, want 1 and 1", v.Marks, v.Droppable)
		}
		allow()
		brokertest.AwaitArchived(n, time.Minute, ids...)
		brokertest.Want(t, n.Read(ids[0], 0), "0", "1")
	})
}

// Rows: S14
func TestS14_AShardWithoutAQuorumDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, brokertest.Slicing(options(1, "--replicas=1")))
		n := c.Nodes[0]
		alone, stuck := n.Create("logs/alone"), n.Create("logs/stuck")
		n.Append(alone, "0")
		n.Append(stuck, "0")
		follower := c.NewNode()
		c.Start()
		if _, err := n.Broker.Hold(t.Context(), stuck, []meta.BrokerID{n.ID, follower.ID}); err != nil {
			t.Fatal(err)
		}
		follower.Kill()
		time.Sleep(brokertest.SliceAge)
		brokertest.WantArchived(t, n, alone)
		if v := brokertest.ViewOf(t, n, stuck); v.Last == v.Commit || v.Archived != 0 {
			t.Fatalf("the shard without a quorum has the view %+v, want an uncommitted mark", v)
		}
		if entries, err := n.Store.PackIndex().Slices(t.Context(), stuck); err != nil || len(entries) > 0 {
			t.Errorf("the uncommitted mark has %d slices (%v), want none", len(entries), err)
		}
		time.Sleep(brokertest.SliceAge) // The waiting round loses its admission and its slice.
		follower.Start()
		brokertest.AwaitArchived(n, time.Minute, stuck)
	})
}

// A shard whose log is corrupt gets no slice mark for records that cannot be read.
//
// Rows: S14
func TestS14_AnUnreadableShardIsLeftOutOfThePack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1))
		sound, corrupt := n.Create("logs/sound"), n.Create("logs/corrupt")
		n.Append(sound, "0")
		brokertest.Numbered(n.Append, corrupt)
		brokertest.FlipFact(t, n.Disk, wal.FactFrame, 100)
		n.Broker.Log().ShrinkCache(0)
		time.Sleep(2 * brokertest.SliceAge)
		brokertest.WantArchived(t, n, sound)
		if v := brokertest.ViewOf(t, n, corrupt); v.Marks != 0 || v.Archived == 0 || v.Archived >= v.Next {
			t.Errorf("the corrupt shard has the view %+v, want the records before the damage archived and no open mark", v)
		}
	})
}

func TestALossUnderASliceMarkNamesWhatIsMissing(t *testing.T) {
	for _, folder := range []string{pack.Folder, "manifests/"} {
		t.Run(folder, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startSlicing(t, options(1))
				id := n.Create("logs/app")
				n.Archive(id, strings.Repeat("x", brokertest.SliceLimit))
				n.Archive(id, "packed")
				lost := n.Cluster().Keys(folder)
				if err := errors.Join(n.Stop(), n.Cluster().Bucket.Delete(t.Context(), lost)); err != nil {
					t.Fatal(err)
				}
				n.Start()
				if _, err := n.TryRead(t.Context(), id, 1); err == nil {
					t.Fatal("the read succeeded, want an error")
				}
				named := lost[0]
				if folder == pack.Folder {
					named = "an object under " + folder
				}
				states := n.Broker.Archiver().States()
				if len(states) != 1 || !strings.Contains(fmt.Sprint(states[0].Err), named+" is missing") {
					t.Errorf("states = %+v, want one that says that %s is missing", states, named)
				}
			})
		})
	}
}

func TestSmallTailsAreArchivedBeforeTheyFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget = 16 << 20
		n := nodetest.StartNode(t, options(1).With(nodetest.SmallLog(budget, 1<<20)))
		ids := brokertest.ManyStreams(n, 50, catalog.StreamConfig{})
		value, rounds := strings.Repeat("x", 8<<10), budget*3/2/(8<<10)/50
		var most int64
		for range rounds {
			for _, id := range ids {
				n.Append(id, value)
			}
			time.Sleep(200 * time.Millisecond)
			most = max(most, n.Broker.Log().Status().Live)
		}
		packs := brokertest.MetricSum(n.Broker, "varve_archive_packs_total")
		if segments := n.Cluster().Keys("streams/"); most > budget/5 || len(segments) > 0 || packs == 0 || packs > float64(2*rounds) {
			t.Errorf("up to %d bytes waited in the log, with %d segments and %v packs, want at most %d, none and 1 to %d", most, len(segments), packs, budget/5, 2*rounds)
		}
		brokertest.Want(t, n.Read(ids[7], 0), slices.Repeat([]string{value}, rounds)...)
	})
}
