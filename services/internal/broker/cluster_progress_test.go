package broker_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// manifestHook is a bucket that calls a function after each manifest that it has stored.
type manifestHook struct {
	bucket.Bucket
	after func()
}

func (h manifestHook) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	info, err := h.Bucket.Put(ctx, key, body, o)
	if strings.Contains(key, "manifest") {
		h.after()
	}
	return info, err
}

// streamLedBy creates a stream with one record and makes a node its leader.
func streamLedBy(c *nodetest.Cluster, n *nodetest.Node) meta.ShardID {
	id := n.Create("logs/app")
	c.Nodes.Append(id, "first")
	c.Lead(n, id)
	brokertest.AwaitReplicas(c, 10*time.Second, id)
	return id
}

// A checkpoint takes a replica's state first and the start of its log later. If the
// confirmation of a manifest commits in between, the next start finds fewer entries than the
// replica's state promises. The returned leader must still bring a lagging follower up to date.
//
// Rows: D5
func TestD5_ReturnedLeaderCatchesUpALaggingFollower(t *testing.T) {
	for earlier := range 2 { // the follower needs entries that are gone, or a base that is
		t.Run(fmt.Sprint(earlier, " earlier archives"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var armed, stalled atomic.Bool
				resume := make(chan struct{})
				stall := func(o vfstest.Op) {
					if o.Kind.Changes() && stalled.Load() {
						<-resume
					}
				}
				store := manifestHook{mem.New("test"), func() { stalled.Store(armed.Load()) }}
				c := nodetest.Start(t, nodetest.Options{Brokers: 3, Bucket: store, Flags: []string{segmentsOnly}}.With(func(n *nodetest.Node, o *node.Options) {
					if index(n) == 0 {
						slow := vfstest.NewFault(o.FS)
						slow.Hook(stall, nil)
						o.FS = slow
					}
				}))
				leader, lost, lagging := c.Nodes[0], c.Nodes[1], c.Nodes[2]
				id := streamLedBy(c, leader)
				want := []string{"first"}
				cut(c, lagging, true)
				for range earlier {
					c.Nodes.Archive(id, "earlier")
					want = append(want, "earlier")
				}

				armed.Store(true)
				archived, checkpointed := make(chan struct{}), make(chan error)
				go func() {
					defer close(archived)
					c.Nodes.Archive(id, "archived")
				}()
				brokertest.Await(t, 2*time.Second, "the manifest to be written", func() bool { return stalled.Load() })
				go func() { checkpointed <- leader.Broker.Checkpoint(t.Context()) }()
				synctest.Wait()
				armed.Store(false)
				close(resume)
				<-archived
				if err := <-checkpointed; err != nil {
					t.Fatal(err)
				}

				leader.Kill()
				lost.Kill()
				cut(c, lagging, false)
				lost.StartOn(vfstest.NewMem(9))
				time.Sleep(10 * time.Second)
				leader.Start()
				c.Nodes.Append(id, "after")
				if got, want := c.Nodes.Read(id, 0), append(want, "archived", "after"); !slices.Equal(got, want) {
					t.Errorf("records = %q, want %q", got, want)
				}
			})
		})
	}
}

// A follower whose log is nearly full is left behind only if a majority does without it. A
// broker that has lost its replica is no part of such a majority.
func TestAFullFollowerIsSentWhatAQuorumNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{}, withoutMover)
		leader, full, lost := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		id := streamLedBy(c, leader)
		for log := full.Broker.Log(); ; {
			if left, all, _ := log.Room(); left < all/5 {
				break
			}
			release, err := log.Reserve(t.Context(), 256<<10)
			if err != nil {
				t.Fatal(err)
			}
			defer release()
		}
		lost.Kill()
		lost.StartOn(vfstest.NewMem(9))
		time.Sleep(10 * time.Second) // the leader has heard that the follower's log is full
		c.Nodes.Append(id, "needs the full follower")
	})
}

// withoutMover keeps the controller from replacing members.
func withoutMover(n *nodetest.Node, o *node.Options) {
	nodetest.TuneTransport(func(_ *nodetest.Node, calls *node.Transport) { calls.Mover = nil })(n, o)
}

// progressBound is how soon after the last fault a healthy majority serves, in virtual time.
const progressBound = 45 * time.Second

// withoutOne stops all faults but keeps one broker down, and checks that every shard that
// has a healthy majority takes an append. It returns how many shards had one.
func (w *clusterWalk) withoutOne() (checked int) {
	down := w.c.Nodes[w.r.IntN(len(w.c.Nodes))]
	if down.Broker != nil {
		w.end(down)
	}
	w.note("faults stop, %s stays down", down.ID)
	w.answer()
	w.kv.Land()
	for _, deliver := range w.late {
		deliver()
	}
	w.late = nil
	for i, n := range w.c.Nodes {
		w.clocks[i].Store(0)
		w.cuts[i].Store(false)
		n.Faults.Clear()
		cut(w.c, n, false)
	}
	for _, n := range w.c.Nodes.Without(down) {
		if n.Broker == nil {
			w.start(n)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), progressBound)
	defer cancel()
	for _, id := range w.ids {
		w.number++
		value := fmt.Sprintf("%d:0 v", w.number)
		r, err := w.c.Nodes.Send(ctx, id, broker.Append{Batch: producer(int64(w.number)).next(value)})
		switch {
		case err == nil:
			w.history.note(id, r, []string{value})
			checked++
		case w.healthyMajority(id):
			w.t.Errorf("shard %s has a healthy majority and does not serve: %v", id, err)
		default: // the whole bound was spent on a shard that cannot serve
			ctx, cancel = context.WithTimeout(context.Background(), progressBound)
			defer cancel()
			w.resend(id, w.number, value)
		}
	}
	return checked
}

// resend sends a batch whose outcome is unknown until it is acknowledged, in the background.
func (w *clusterWalk) resend(id meta.ShardID, number int, value string) {
	w.producers.Go(func() {
		for !w.over.Load() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			r, err := w.c.Nodes.Send(ctx, id, broker.Append{Batch: producer(int64(number)).next(value)})
			cancel()
			if err == nil {
				w.history.note(id, r, []string{value})
				return
			}
			time.Sleep(time.Second)
		}
	})
}

func (w *clusterWalk) healthyMajority(id meta.ShardID) bool {
	row, err := w.running().Catalog.Shard(context.Background(), id)
	if err != nil {
		w.t.Fatal(err)
	}
	healthy := 0
	for _, n := range w.c.Nodes {
		if n.Broker == nil {
			continue
		}
		if d, err := n.Broker.Describe(context.Background(), id); err == nil && slices.Contains(row.Members, d.Self) && !d.Copy.Stranger {
			healthy++
		}
	}
	return len(row.Members) == 0 || healthy > len(row.Members)/2
}

// Random faults as in TestC1_ClusterWalk, with archives so frequent that a replica that was
// away needs a base. After every few of them, the cluster must serve without one broker.
//
// Rows: D5
func TestD5_AHealthyMajorityServes(t *testing.T) {
	for seed := *firstClusterWalk; seed < *firstClusterWalk+*clusterWalks; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { walkForProgress(t, seed) })
		})
	}
}

func walkForProgress(t *testing.T, seed uint64) {
	w := newClusterWalk(seed, 4)
	j := w.startCluster(t, seed, "--segment-age=1s")
	w.history = &history{t: t, rest: time.Second, acked: map[meta.ShardID]map[meta.Offset]string{}, read: func(id meta.ShardID) []string { return w.c.Nodes.Read(id, 0) }}
	defer func() {
		if t.Failed() {
			t.Logf("faults:\n%s\nbroker logs:\n%s", strings.Join(w.log, "\n"), j.End(100))
		}
		w.over.Store(true)
		w.producers.Wait()
	}()
	w.create("logs/a")
	w.create("logs/b")
	checked := 0
	for range *clusterSteps / 12 {
		for range 12 {
			w.step()
		}
		if checked += w.withoutOne(); t.Failed() {
			return
		}
	}
	w.settle()
	if checked == 0 {
		t.Error("no shard ever had a healthy majority, so nothing was checked")
	}
}
