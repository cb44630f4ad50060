package broker_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// lateAnswers has a follower acknowledge a record; that is held up on its way until the
// follower's disk was lost and the leader knows it.
func lateAnswers(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var boxes inboxes
		// Without a mover, no other replica replaces the lost one.
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})}, withoutMover, boxes.wrap)
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		leader, wiped, away := roles(t, c, id)
		cut(c, away, true)
		release := boxes.of(leader).hold(wiped)
		answered := make(chan error, 1)
		go func() {
			_, err := leader.Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "1")})
			answered <- err
		}()
		time.Sleep(30 * time.Second) // in which the follower is asked again
		wiped.Kill()
		wiped.StartOn(vfstest.NewMem(77))
		time.Sleep(time.Second)
		release()
		select {
		case failed := <-answered:
			err = fmt.Errorf("it was answered (%v), and nobody but the leader has it", failed)
		case <-time.After(20 * time.Second):
			cut(c, away, false)
			if err = <-answered; err == nil {
				want(t, c.Nodes.Read(id, 0), "0", "1")
			}
		}
	})
	return err
}

// Rows: D4, D9, D10
func TestD9_AnswersOfALostCopy(t *testing.T) {
	if err := lateAnswers(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return lateAnswers(t, replica.Twins{LateAnswers: true}) })
}

// wipedLeader loses a leader's disk, and the one other broker that has the last record is
// away. The third has less.
func wipedLeader(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader, has, lacks := roles(t, c, id)
		cut(c, lacks, true)
		c.Nodes.Append(id, "1")
		has.Kill()
		leader.Kill()
		leader.StartOn(vfstest.NewMem(78)) // within its lease
		cut(c, lacks, false)
		if soon(c.Nodes, id, "2") == nil {
			err = fmt.Errorf("it goes on without the copy that has the last record")
			return
		}
		has.Start()
		c.Nodes.Append(id, "3")
		brokertest.AwaitReplicas(c, time.Minute, id)
		c.Lead(leader, id) // it is a member again, and has everything
		has.Kill()
		got := c.Nodes.Read(id, 0)
		if len(got) < 3 || got[1] != "1" {
			t.Errorf("%q", got)
		}
	})
	return err
}

// Rows: D5, D7, D8, D11, D12
func TestD12_AWipedLeaderDoesNotCount(t *testing.T) {
	if err := wipedLeader(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return wipedLeader(t, replica.Twins{AnyStorage: true}) })
}

// slowPromise loses a leader while one of the two others can't bring anything to its disk.
func slowPromise(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]*vfstest.Fault
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})}, func(n *nodetest.Node, o *node.Options) {
			disks[index(n)] = vfstest.NewFault(o.FS)
			o.FS = disks[index(n)]
		})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader, well, _ := roles(t, c, id)
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		release := func() {}
		for i, n := range c.Nodes {
			if n != leader && n != well {
				release = disks[i].HoldSync(nil)
			}
		}
		defer func() { release() }()
		leader.Kill()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.TryLead(ctx, well, id) }()
		defer func() {
			cancel()
			<-done
		}()
		for range 200 {
			for _, n := range c.Nodes.Without(leader) {
				if d, failed := n.Broker.Describe(t.Context(), id); failed != nil || d.Copy.Role > replica.Copying {
					err = fmt.Errorf("node %s was elected with a promise that is on no disk: it is %s, %v", n.ID, d.Copy.Role, failed)
					return
				}
			}
			time.Sleep(100 * time.Millisecond)
		}
		release()
		c.Nodes.Append(id, "1")
		want(t, c.Nodes.Read(id, 0), "0", "1")
	})
	return err
}

// Rows: E20
func TestE20_APromiseThatIsNotOnDisk(t *testing.T) {
	if err := slowPromise(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return slowPromise(t, replica.Twins{PromiseUnwritten: true}) })
}

// brokenLog rots one follower's log and loses the leader.
func brokenLog(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "a rotten record")
		c.Nodes.Append(id, "1")
		time.Sleep(time.Second)
		leader, broken, _ := roles(t, c, id)
		if failed := broken.Stop(); failed != nil { // its checkpoint says where the entries are
			t.Fatal(failed)
		}
		rot(t, broken.Disk, "a rotten record")
		leader.Kill()
		broken.Start()
		if soon(c.Nodes, id, "2") == nil {
			err = fmt.Errorf("it goes on with one whole copy")
			return
		}
		leader.Start()
		c.Nodes.Append(id, "3")
		brokertest.AwaitReplicas(c, time.Minute, id)
		c.Lead(broken, id) // it has copied everything
		leader.Kill()
		if got := c.Nodes.Read(id, 0); len(got) < 3 || got[0] != "a rotten record" || got[1] != "1" {
			t.Errorf("%q", got)
		}
	})
	return err
}

// Rows: E28, B18, B31
func TestE28_ABrokenLogDoesNotCount(t *testing.T) {
	if err := brokenLog(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return brokenLog(t, replica.Twins{CountStrangers: true}) })
}

// An operator gives up two brokers that still run, out of reach of the catalog and of the
// third, and acknowledge records for a while. When they are back there is one history: the
// one that was formed anew. What was acknowledged in the old one carries its lineage.
//
// Rows: E35, B17
func TestE35_TheOldQuorumStillRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, j := newCuts(3), &journal{}
		var split atomic.Bool
		c := trio(t, nodetest.Options{Logger: j.Logger()}, w.wrap, nodetest.TuneTransport(func(_ *nodetest.Node, calls *node.Transport) {
			survey := calls.Survey
			calls.Survey = func(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*repair.Copy, error) {
				if split.Load() {
					return nil, meta.Errorf(meta.ErrUnavailable, "out of reach")
				}
				return survey(ctx, of, id)
			}
		}))
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader, follows, third := roles(t, c, id)
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		row, err := third.Catalog.Shard(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		split.Store(true)
		cut(c, third, true)
		w.set(c, leader, true)
		w.set(c, follows, true)
		old, err := leader.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "given up")})
		if err != nil {
			t.Fatal(err)
		}
		var lost []meta.StorageID
		for _, m := range row.Members {
			if m.Broker != third.ID {
				lost = append(lost, m.Storage)
			}
		}
		a, err := third.Broker.Abandon(c.Context(), id, lost, false)
		if err != nil || a.Next != 1 {
			t.Fatalf("%+v, %v", a, err)
		}
		third.Append(id, "1")
		if _, err := leader.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "given up too")}); err != nil {
			t.Logf("the old leader says: %v", err)
		}
		split.Store(false)
		w.set(c, leader, false)
		w.set(c, follows, false)
		cut(c, third, false)
		time.Sleep(time.Minute)
		c.Nodes.Append(id, "2")
		want(t, c.Nodes.Read(id, 0), "0", "1", "2")
		if old.Lineage >= a.New {
			t.Errorf("the old history has lineage %d, the new one %d", old.Lineage, a.New)
		}
		for _, n := range c.Nodes {
			if d, err := n.Broker.Describe(t.Context(), id); err != nil || len(d.Row.Members) != 3 || d.Copy.Lineage != a.New || d.Alarm != nil {
				t.Errorf("node %s: members %v, copy %+v, alarm %v, %v", n.ID, d.Row.Members, d.Copy, d.Alarm, err)
			}
		}
		if t.Failed() {
			t.Fatal(j.End(40))
		}
		third.Kill()
		want(t, c.Nodes.Read(id, 0), "0", "1", "2")
	})
}

// A broker that hangs up on what it is asked counts as nothing, and the shard says so. What
// can't be understood, or comes in another's name, is reported and changes nothing.
//
// Rows: E12, E4
func TestE12_HangingUpAndNonsense(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &journal{}
		var boxes inboxes
		c := trio(t, nodetest.Options{Logger: j.Logger()}, boxes.wrap)
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader, one, two := roles(t, c, id)
		leader.Kill()
		c.Cut(one, two)
		c.Cut(two, one)
		if soon(c.Nodes, id, "1") == nil {
			t.Error("one broker that answers was enough")
		}
		var waits []string
		for _, n := range []*nodetest.Node{one, two} {
			d, err := n.Broker.Describe(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			waits = append(waits, d.Copy.Waiting...)
		}
		if !strings.Contains(fmt.Sprint(waits), "gave no answer") {
			t.Errorf("it waits for %q", waits)
		}

		cluster, err := one.Catalog.Cluster(t.Context())
		c.Must(err)
		stranger := peer.Identity{Cluster: cluster.ID, Member: meta.Member{Broker: "x", Storage: meta.StorageID{9}}, Boot: 1, Start: 1}
		boxes.of(one).Connected(stranger)
		boxes.of(two).Connected(stranger)
		boxes.of(one).Receive(stranger, peer.Message{Body: []byte("nothing that anybody knows")})
		synctest.Wait()
		if !j.Has("can't be understood") {
			t.Error("nonsense was not reported")
		}
		self, _ := two.Broker.Identity()
		row, err := one.Catalog.Shard(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		promise := replica.Message{
			Kind: replica.MsgFenceAnswer, From: self, To: row.Leader, Boot: 1, Instance: 1, Shard: id, Lineage: row.Lineage, Epoch: row.Epoch,
			Vector: meta.Vector{{Epoch: 1, LSN: 1}}, Last: 2, First: 1,
		}
		for range 10 {
			for _, n := range c.Running() {
				boxes.of(n).Receive(stranger, peer.Message{Body: promise.AppendTo(nil)})
			}
		}
		if soon(c.Nodes, id, "2") == nil {
			t.Error("somebody answered in another's name, and was believed")
		}
		c.Heal(one, two)
		c.Nodes.Append(id, "3")
		if got := c.Nodes.Read(id, 0); got[0] != "0" || got[len(got)-1] != "3" {
			t.Errorf("%q", got)
		}
	})
}
