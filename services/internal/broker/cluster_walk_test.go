package broker_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// clusterWalk is a random walk over several brokers, with producers that go on all the while.
type clusterWalk struct {
	reduced []meta.ShardID // A move has asked for only two replicas of these.

	*history
	c         *nodetest.Cluster
	r         *rand.Rand
	kv        *memkv.Store
	cuts      cuts           // from the catalog
	clocks    []atomic.Int64 // how far they are off
	late      []func()       // deliver what is held up between two brokers
	inboxes   inboxes
	mode      wal.Mode
	producers sync.WaitGroup
	number    int

	log []string
}

func (w *clusterWalk) note(format string, args ...any) {
	w.log = append(w.log, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

// create makes a stream, with a few producers to it.
func (w *clusterWalk) create(name string) {
	n := w.c.Nodes[0]
	for _, o := range w.c.Nodes {
		if o.Broker != nil && !w.cuts[slices.Index(w.c.Nodes, o)].Load() {
			n = o
		}
	}
	id := n.Create(name)
	w.mu.Lock()
	w.ids, w.acked[id] = append(w.ids, id), map[meta.Offset]string{}
	w.mu.Unlock()
	for range 2 {
		w.number++
		number, r := w.number, rand.New(rand.NewPCG(w.r.Uint64(), 1))
		w.producers.Go(func() { w.produce(w.c.Nodes.From(number).Send, id, number, r) })
	}
}

// running picks a broker that runs; nil if too few would be left.
func (w *clusterWalk) running() *nodetest.Node {
	var up []*nodetest.Node
	for _, n := range w.c.Nodes {
		if n.Broker != nil {
			up = append(up, n)
		}
	}
	if len(up) == 0 {
		return nil
	}
	return up[w.r.IntN(len(up))]
}

// end ends a broker in some way and says what it leaves.
func (w *clusterWalk) end(n *nodetest.Node) {
	how := w.r.IntN(4)
	if w.mode == wal.Periodic {
		how = w.r.IntN(3)
	}
	w.note("%s ends, %d (0: clean, 1, 2: killed, 3: power cut)", n.ID, how)
	switch how {
	case 0:
		// Other faults may keep the broker from archiving, which it then reports.
		if err := n.Stop(); err != nil && !errors.Is(err, meta.ErrUnavailable) {
			w.t.Errorf("stop: %v", err)
		}
	case 3:
		n.PowerCut(vfstest.CrashOptions{Data: vfstest.KeepSectors, Names: vfstest.KeepSectors})
	default:
		n.Kill()
	}
}

func (w *clusterWalk) start(n *nodetest.Node) {
	w.note("%s starts", n.ID)
	w.cuts[slices.Index(w.c.Nodes, n)].Store(false) // no start without the catalog,
	n.Faults.Clear()                                // nor, here, without the bucket
	for try := 0; ; try++ {
		err := n.TryStart()
		if err == nil {
			return
		}
		if try == 60 {
			w.t.Fatalf("node %s does not start: %v", n.ID, err)
		}
		time.Sleep(time.Second)
	}
}

// mishap is one of those that come and go while brokers run.
func (w *clusterWalk) mishap(n, other *nodetest.Node) {
	switch w.r.IntN(9) {
	case 0:
		w.note("the catalog's answers are lost")
		all := []memkv.Fault{memkv.LoseAnswer, memkv.LandLate, memkv.LoseRequest, memkv.FailCommit, memkv.FailRead, memkv.Pass}
		for range 1 + w.r.IntN(6) {
			w.kv.Inject(all[w.r.IntN(len(all))])
		}
	case 1:
		w.kv.Land()
	case 2:
		w.kv.DropWatches()
	case 3:
		w.note("%s has no bucket", n.ID)
		n.Faults.Outage(bucket.ErrUnavailable)
	case 4:
		n.Faults.Clear()
	case 5:
		n.Faults.Inject(fault.Fault{Delay: time.Duration(w.r.IntN(8000)) * time.Millisecond, After: bucket.ErrUnknown, Times: 1 + w.r.IntN(4)})
	case 6:
		if n.Running() {
			w.note("what %s sends %s is held up", n.ID, other.ID)
			w.late = append(w.late, w.inboxes.of(other).hold(n))
		}
	case 7:
		for _, deliver := range w.late {
			deliver()
		}
		w.late = nil
	case 8:
		off := time.Duration(w.r.Int64N(int64(1000*time.Hour))) - 500*time.Hour
		w.note("the clock of %s is off by %v", n.ID, off)
		for i := range w.clocks {
			w.clocks[i].Store(0) // one at a time
		}
		w.clocks[slices.Index(w.c.Nodes, n)].Store(int64(off))
	}
}

func (w *clusterWalk) step() {
	nodes := w.c.Nodes
	i := w.r.IntN(len(nodes))
	n, other := nodes[i], nodes[(i+1+w.r.IntN(len(nodes)-1))%len(nodes)]
	switch what := w.r.IntN(25); {
	case what < 4:
		if n.Broker != nil {
			w.end(n)
		} else {
			w.start(n)
		}
	case what < 7:
		if n.Broker == nil {
			w.start(n)
		}
	case what < 9:
		w.note("nothing from %s to %s", n.ID, other.ID)
		w.c.Cut(n, other)
	case what < 12:
		w.note("%s and %s heal", n.ID, other.ID)
		w.c.Heal(n, other)
	case what == 12:
		w.note("%s is cut off", n.ID)
		cut(w.c, n, true)
		w.cuts[i].Store(w.r.IntN(3) > 0) // clients still find it
	case what == 13:
		w.note("%s has no catalog", n.ID)
		w.cuts[i].Store(true)
	case what == 14:
		w.cuts[i].Store(false)
	case what == 15:
		w.move()
	case what == 16 && w.r.IntN(3) == 0:
		w.recreate()
	case what == 17 && w.r.IntN(4) == 0:
		w.powerCut()
	case what == 18:
		if n.Broker != nil {
			if err := n.Broker.Checkpoint(n.Cluster().Context()); err != nil {
				w.t.Errorf("checkpoint: %v", err)
			}
		}
	case what > 18:
		w.mishap(n, other)
	}
	time.Sleep(time.Duration(w.r.IntN(3000)) * time.Millisecond)
	if w.r.IntN(40) == 0 {
		time.Sleep(time.Duration(w.r.IntN(100)) * time.Second)
	}
}

// move asks a shard's leader for other members.
func (w *clusterWalk) move() {
	id := w.ids[w.r.IntN(len(w.ids))]
	brokers := []meta.BrokerID{}
	for _, n := range w.c.Nodes {
		brokers = append(brokers, n.ID)
	}
	w.r.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	brokers = brokers[:2+w.r.IntN(2)]
	if len(brokers) == 2 {
		w.reduced = append(w.reduced, id)
	}
	w.producers.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_ = w.c.Nodes.Do(ctx, func(b *broker.Broker) error {
			if _, err := b.Lead(ctx, id); err != nil {
				return err
			}
			_, err := b.Hold(ctx, id, brokers)
			return err
		})
	})
	w.note("%s to %v", id, brokers)
}

// recreate deletes a stream and makes another of its name.
func (w *clusterWalk) recreate() {
	n := w.running()
	if n == nil || w.cuts[slices.Index(w.c.Nodes, n)].Load() {
		return
	}
	i := w.r.IntN(len(w.ids))
	id := w.ids[i]
	w.note("%s is deleted", id)
	w.mu.Lock()
	w.ids = slices.Delete(w.ids, i, i+1)
	w.mu.Unlock()
	w.answer()
	n.Delete(id)
	w.create(id.Stream.String())
}

// powerCut ends all machines at one moment.
func (w *clusterWalk) powerCut() {
	if w.mode == wal.Periodic {
		return // that is an operator's case
	}
	w.note("power cut")
	running := w.c.Running()
	w.c.Kill()
	for _, n := range running {
		n.PowerCut(vfstest.CrashOptions{})
	}
}

// answer has the catalog answer again: it uses the scripted faults up.
func (w *clusterWalk) answer() {
	for range 100 {
		_, _, _, _ = w.kv.Get(context.Background(), "any")
		_, _ = w.kv.Commit(context.Background(), kvstore.Transaction{})
	}
}

// settle ends all mishaps and holds what is there against what was acknowledged.
func (w *clusterWalk) settle() {
	w.note("settle")
	w.answer()
	w.kv.Land()
	for _, deliver := range w.late {
		deliver()
	}
	w.late = nil
	for i, n := range w.c.Nodes {
		w.clocks[i].Store(0)
		n.Faults.Clear()
		w.cuts[i].Store(false)
		cut(w.c, n, false)
		if n.Broker == nil {
			w.start(n)
		}
	}
	time.Sleep(20 * time.Second)
	before := w.count.Load()
	w.check()
	for end := time.Now().Add(nodetest.Patience); w.count.Load() < before+20; time.Sleep(time.Second) {
		if time.Now().After(end) {
			w.t.Fatalf("producers are stuck: %d records acknowledged in two minutes", w.count.Load()-before)
		}
	}
}

// lose has a broker come back with an empty disk, or in periodic mode with what a power
// cut left, and waits until all shards have as many copies as before.
func (w *clusterWalk) lose() {
	n := w.c.Nodes[w.r.IntN(len(w.c.Nodes))]
	w.note("%s loses its disk", n.ID)
	n.PowerCut(vfstest.CrashOptions{})
	if w.mode == wal.Commit || w.r.IntN(2) == 0 {
		n.SetDisk(vfstest.NewMem(w.r.Uint64()))
	}
	time.Sleep(time.Duration(w.r.IntN(8000)) * time.Millisecond)
	w.start(n)
	w.whole()
}

// whole waits until every shard has all its copies.
func (w *clusterWalk) whole() {
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(time.Second) {
		w.undoReductions()
		missing := w.missing()
		if missing == "" {
			return
		}
		if time.Now().After(end) {
			w.t.Fatalf("after five minutes: %s", missing)
		}
	}
}

// undoReductions adds a replica where a move has removed one. The cluster itself does that only at the next
// election or change of its brokers.
func (w *clusterWalk) undoReductions() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	w.reduced = slices.DeleteFunc(w.reduced, func(id meta.ShardID) bool {
		row, err := w.c.Nodes[0].Catalog.Shard(ctx, id)
		if err != nil || len(row.Members) != 2 {
			return err == nil
		}
		for _, n := range w.c.Nodes {
			if _, member := row.Member(n.ID); !member && w.c.Leader(id) != nil {
				_, err = w.c.Leader(id).Broker.Hold(ctx, id, []meta.BrokerID{row.Members[0].Broker, row.Members[1].Broker, n.ID})
				return err == nil
			}
		}
		return false
	})
}

// missing names a member whose copy does not follow its shard's leader.
func (w *clusterWalk) missing() string {
	for _, id := range w.ids {
		row, err := w.c.Nodes[0].Catalog.Shard(context.Background(), id)
		if err != nil || len(row.Members) < 3 {
			why := fmt.Sprintf("shard %s has members %v, %v", id, row.Members, err)
			if n := w.c.Leader(id); n != nil {
				d, err := n.Broker.Describe(context.Background(), id)
				why += fmt.Sprintf("; its leader is %+v, %v", d.Copy, err)
			}
			return why
		}
		for _, n := range w.c.Nodes {
			self, _ := n.Broker.Identity()
			if m, ok := row.Member(n.ID); !ok {
				continue
			} else if d, err := n.Broker.Describe(context.Background(), id); err != nil || m != self || !d.Held || d.Copy.Stranger || d.Copy.LastEpoch != row.Epoch {
				return fmt.Sprintf("shard %s: node %s is %s, of %v, and holds %+v, %v", id, n.ID, self, row.Members, d.Copy, err)
			}
		}
	}
	return ""
}

var (
	firstClusterWalk = flag.Uint64("first-cluster-walk", 3, "seed of the first random walk over a cluster")
	clusterWalks     = flag.Uint64("cluster-walks", 2, "how many random walks over a cluster to take")
	clusterSteps     = flag.Int("cluster-steps", 100, "steps of each")
)

// Brokers end in every way, lose each other and the catalog, change places; streams are
// deleted and created again; disks are lost, one after the other; and producers go on all
// the while. Even seeds have three brokers, odd ones four; every third one walks in
// periodic mode, and in every other pair unused shards fall asleep. A failing walk names its seed.
//
// Rows: C1, C2, C3, N1, N8, E17, E22, E23, E24, B17, B18, B20, B130, B153
func TestC1_ClusterWalk(t *testing.T) {
	for seed := *firstClusterWalk; seed < *firstClusterWalk+*clusterWalks; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { walkCluster(t, seed, *clusterSteps) })
		})
	}
}

// newClusterWalk returns a walk without brokers. Stream selects one of the seed's random sequences.
func newClusterWalk(seed, stream uint64) *clusterWalk {
	w := &clusterWalk{
		r:      rand.New(rand.NewPCG(seed, stream)),
		kv:     memkv.New(memkv.Options{}),
		cuts:   newCuts(4),
		clocks: make([]atomic.Int64, 4),
		mode:   wal.Commit,
	}
	if seed%3 == 0 {
		w.mode = wal.Periodic
	}
	return w
}

// startCluster starts the brokers, and returns their log.
func (w *clusterWalk) startCluster(t *testing.T, seed uint64, flags ...string) *journal {
	j := &journal{}
	o := nodetest.Options{
		Brokers: 3 + int(seed%2),
		KV:      w.kv,
		Logger:  j.Logger(),
		Flags:   slices.Concat(flags, walkFlags(seed, w.mode)),
		Tune:    nodetest.SmallLog(16<<20, 256<<10),
	}
	clocks := func(n *nodetest.Node, o *node.Options) { nodetest.ShiftedClocks(&w.clocks[index(n)])(n, o) }
	w.c = nodetest.Start(t, o.With(w.cuts.wrap, w.inboxes.wrap, clocks))
	return j
}

func walkCluster(t *testing.T, seed uint64, steps int) {
	w := newClusterWalk(seed, 3)
	age, nap := 30*time.Second, time.Duration(0)
	if seed%4 > 1 {
		age, nap = time.Duration(1+w.r.IntN(9))*time.Second, time.Duration(3+w.r.IntN(48))*time.Second
	}
	j := w.startCluster(t, seed, fmt.Sprint("--hibernate-after=", nap), fmt.Sprint("--segment-age=", age))
	w.history = &history{t: t, rest: 400 * time.Millisecond, acked: map[meta.ShardID]map[meta.Offset]string{}, read: func(id meta.ShardID) []string { return w.c.Nodes.Read(id, 0) }}
	defer func() {
		if t.Failed() {
			t.Logf("what happened:\n%s\nand what the brokers say:\n%s", strings.Join(w.log, "\n"), j.End(200))
		}
		w.over.Store(true)
		w.producers.Wait()
	}()
	w.create("logs/a")
	w.create("logs/b")
	for i := range steps {
		w.step()
		if i%40 == 39 {
			w.settle()
			w.whole()
			w.lose()
		}
		if t.Failed() {
			return
		}
	}
	w.settle()
	t.Logf("seed %d: %d records acknowledged", seed, w.count.Load())
}
