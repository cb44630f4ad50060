package broker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A follower that is behind gets the commit mark only with entries. It must take the mark even if
// they do not fit, because freeing its log may depend on that mark.
//
// Rows: W4
func TestW4_FullFollowerTakesTheCommitMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: nodetest.SmallLog(2<<20, 256<<10)})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		leader, full, other := roles(t, c, id)
		cut(c, other, true)

		// While the answer to the second batch is held, the leader does not send the third.
		answer := c.Cut(full, leader)
		var results []<-chan error
		for _, value := range []string{"second", "third"} {
			results = append(results, begin(leader, id, nodetest.Batch(batch.NoProducer(), value)))
			synctest.Wait()
		}
		before, led := brokertest.ViewOf(t, full, id), brokertest.ViewOf(t, leader, id)
		if before.Commit != before.Last-1 || led.Last != before.Last+1 {
			t.Fatalf("want one uncommitted batch on the follower and two on the leader: %+v, %+v", before, led)
		}

		free := reserveWholeLog(t, full)
		defer free()
		answer()
		brokertest.Await(t, 20*time.Second, "the full follower to commit the second batch", func() bool {
			return brokertest.ViewOf(t, full, id).Commit == before.Last
		})
		if got, led := brokertest.ViewOf(t, full, id), brokertest.ViewOf(t, leader, id); got.Last != before.Last || led.Commit != before.Last {
			t.Fatalf("the third batch was stored or committed without space: follower %+v, leader %+v", got, led)
		}

		free()
		for _, result := range results {
			if err := <-result; err != nil {
				t.Fatal(err)
			}
		}
		want(t, c.Nodes.Read(id, 0), "first", "second", "third")
	})
}

// Flow control can admit a batch for which no follower has space. The archive mark that would free their logs is then behind it.
//
// Rows: W4
func TestW4_BatchKeepsNoArchiveMarkOutOfFullFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: nodetest.SmallLog(2<<20, 256<<10)})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		leader, a, b := roles(t, c, id)
		toA, toB := c.Cut(leader, a), c.Cut(leader, b)
		result := begin(leader, id, nodetest.Batch(batch.NoProducer(), "second"))
		defer reserveWholeLog(t, a)()
		defer reserveWholeLog(t, b)()
		toA()
		toB()
		brokertest.Await(t, 30*time.Second, "the batch to be archived", func() bool { return len(result) > 0 })
		if err := <-result; err != nil {
			t.Fatal(err)
		}
		brokertest.AwaitArchived(leader, time.Minute, id)
		want(t, c.Nodes.Read(id, 0), "first", "second")
	})
}

// reserveWholeLog takes all the space that a node's log has for batches, until free is called.
func reserveWholeLog(t *testing.T, n *nodetest.Node) (free func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	var releases []func()
	for {
		release, err := n.Broker.Log().Reserve(ctx, 1)
		if err != nil {
			break
		}
		releases = append(releases, release)
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}
}
