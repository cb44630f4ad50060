package feature_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// grownLongAgo returns the shards of a stream that has one record from before its growth, and two from long after it.
func grownLongAgo(c *nodetest.Cluster) (old, added meta.ShardID) {
	old = c.Create(grownStream, 1)[0]
	c.Append(old, "older")
	c.Advance(time.Second)
	added = c.Grow(grownStream, 2)[1]
	c.Advance(3 * time.Minute)
	c.Append(added, "first")
	c.Append(added, "second")
	return old, added
}

// memberReads reports whether a member of the group g gets the record at an offset.
func memberReads(c *nodetest.Cluster, id meta.ShardID, offset int) bool {
	request := fmt.Sprintf(`{"stream": %q, "shard": %d, "offset": %d, "wait": "3s", "reader": {"group": "n/g", "member": "m"}}`, id.Stream, id.Shard, offset)
	_, answer := c.Leader(id).CallJSON("StreamService/Read", request)
	return strings.Contains(answer, `"records"`)
}

func TestAGroupThatIsPlacedAfterAGrowthHasNotPassedIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		old, added := grownLongAgo(c)
		c.Commit(old, "g", 0)
		c.Commit(added, "g", 1)
		if memberReads(c, added, 1) {
			t.Fatal("the member gets a record before the older one is finished")
		}
		c.Commit(old, "g", 1)
		if !memberReads(c, added, 1) {
			t.Error("the member gets no record, although the older one is finished")
		}
	})
}

// The position in the old shard is set back only to show that the broker does not ask that shard again.
func TestABrokerRemembersThatAMemberWithALongSessionHasPassedAGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		old, added := grownLongAgo(c)
		c.Commit(old, "g", 1)
		read := &varvev1.ReadRequest{
			Stream: grownStream, Shard: 1, Start: &varvev1.ReadRequest_Offset{}, Reader: &varvev1.GroupReader{Group: "n/g", Member: "m"},
			Follow: true,
		}
		session, err := c.Any().Client.Streams.ReadSession(t.Context(), &varvev1.ReadSessionRequest{Read: read})
		c.Must(err)
		for began := time.Now(); time.Since(began) < 25*time.Minute; {
			if !session.Receive() {
				t.Fatalf("the session has ended early: %v", session.Err())
			}
		}
		_ = session.Close()
		c.Must(errorOf(c.Any().SDK().CommitPosition(c.Context(), grownStream, "g", sdk.Position{}, sdk.CommitOptions{Rewind: true})))
		if !memberReads(c, added, 0) {
			t.Error("the member waits again for a growth that it has passed")
		}
	})
}

func TestAGroupThatBeginsAtTheTailPassesAnEarlierGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		_, added := grownLongAgo(c)
		w := startWorker(t, c.SDK(sdk.Options{}), grownStream, sdk.GroupOptions{Start: sdk.FromTail(), ManualCommit: true}, nil)
		c.Advance(10 * time.Second)
		c.Append(added, "third")
		c.Within(time.Minute, "the group gets the new record", func() bool {
			all, _ := handled(w)
			return all == 1
		})
	})
}
