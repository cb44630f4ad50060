package server_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// chatOnThree creates the stream "chat" with the record "a". It returns the clients of its leader and of a follower.
func (w *world) chatOnThree() (leader, follower *front) {
	w.fronts[0].want(http.StatusCreated, "PUT chat", "a", asText)
	w.Settle()
	i := slices.Index(w.Nodes, w.Leader(w.shard("chat")))
	return w.fronts[i], w.fronts[(i+1)%3]
}

func (f *front) recordsRead() float64 { return f.metric("varve_read_records_total", "") }

func (f *front) wantWholeChat(body string) reply {
	f.t.Helper()
	r := f.wantBody("chat?offset=-1", body)
	if r.Get("Stream-Up-To-Date") != "true" {
		f.t.Fatalf("the response with %q is not up to date, want it to be", body)
	}
	return r
}

func TestAFollowerServesAReadWithEveryEarlierAppend(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, _ *front) {
		leader, follower := w.chatOnThree()
		w.Delay(time.Millisecond, 2*time.Millisecond)
		defer follower.node.SlowSyncs(10 * time.Millisecond)() // The other two replicas commit without it.
		want := "a"
		for i := range 20 {
			leader.want(http.StatusNoContent, "POST chat", fmt.Sprint(i), asText)
			want += fmt.Sprint(i)
			follower.wantWholeChat(want)
		}
		if n := leader.recordsRead(); n != 0 {
			t.Errorf("the leader has read %v records, want the follower to read them all", n)
		}
	})
}

func TestAFollowerThatCannotCatchUpLeavesTheReadToTheLeader(t *testing.T) {
	for name, fault := range map[string]func(w *world, follower *nodetest.Node) (end func()){
		"a stalled disk": func(_ *world, n *nodetest.Node) func() { return n.SlowSyncs(3 * time.Second) },
		"a corrupt log": func(w *world, n *nodetest.Node) func() {
			brokertest.CorruptRunning(w.t, n, "second record")
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, _ *front) {
				leader, follower := w.chatOnThree()
				leader.want(http.StatusNoContent, "POST chat", "second record", asText)
				w.Settle()
				defer fault(w, follower.node)()
				leader.want(http.StatusNoContent, "POST chat", "c", asText)
				follower.wantWholeChat("asecond recordc")
				if leader.recordsRead() == 0 {
					t.Error("the leader has read no record, want it to serve the read")
				}
			})
		})
	}
}

func TestALaggingFollowerDelaysOnlyOneRead(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, _ *front) {
		leader, follower := w.chatOnThree()
		defer follower.node.SlowSyncs(3 * time.Second)()
		leader.want(http.StatusNoContent, "POST chat", "b", asText)
		follower.wantWholeChat("ab")
		began := time.Now()
		follower.wantWholeChat("ab")
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the second read waited for %v of simulated time, want it to go to the leader at once", waited)
		}
	})
}

func TestAFollowerServesNoTrimmedOrDeletedRecord(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(_ *testing.T, w *world, _ *front) {
		leader, follower := w.chatOnThree()
		leader.want(http.StatusNoContent, "POST chat", "b", asText)
		follower.wantWholeChat("ab")
		defer follower.node.SlowSyncs(10 * time.Millisecond)()
		_, err := leader.node.Client.Streams.Trim(w.Context(), &varvev1.TrimRequest{Stream: "chat", Before: 1})
		w.Must(err)
		follower.wantWholeChat("b")
		leader.want(http.StatusNoContent, "DELETE chat", "")
		follower.want(http.StatusNotFound, "GET chat?offset=-1", "")
	})
}

func TestReadsGoToTheLeaderUntilReplicaReadsAreFinalized(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: nodetest.AtBaseline}, func(t *testing.T, c *nodetest.Cluster) {
		_, follower := worldOf(t, c).chatOnThree()
		follower.wantWholeChat("a")
		if n := follower.recordsRead(); n != 0 {
			t.Errorf("the follower has read %v records, want it to forward the read", n)
		}
	})
}

func TestReadsOnAFollowerKeepTheShardAwake(t *testing.T) {
	bubble(t, settings{brokers: 3, flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, w *world, _ *front) {
		_, follower := w.chatOnThree()
		for range 20 {
			follower.wantWholeChat("a")
			w.Advance(15 * time.Second)
		}
		if w.Hibernates(w.shard("chat")) {
			t.Error("the shard hibernates, want the reads to keep it awake")
		}
	})
}

func TestAFollowerLearnsOfACommitSoonWhileAnotherIsDown(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, _ *front) {
		leader, follower := w.chatOnThree()
		id := w.shard("chat")
		w.Nodes.Without(leader.node, follower.node)[0].Kill()
		for tail := meta.Offset(2); tail < 6; tail++ {
			leader.want(http.StatusNoContent, "POST chat", "x", asText)
			time.Sleep(300 * time.Millisecond)
			if got := brokertest.ViewOf(t, follower.node, id).Committed; got != tail {
				t.Fatalf("the follower knows of %d committed records after 0.3 simulated seconds, want %d", got, tail)
			}
			time.Sleep(7 * time.Second) // The leader waits longer and longer for the third replica.
		}
	})
}

func TestABrokerWithoutAReplicaReturnsTheLeadersPages(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 4}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/mixed", 1)[0]
		large := slices.Repeat([]batch.Record{{Key: []byte("k"), Value: []byte(strings.Repeat("v", 1000))}}, 1500)
		c.Append(id, "one", "two")
		c.AppendBatch(id, nodetest.Encode(t, batch.Zstd, large...))
		c.AppendBatch(id, nodetest.Encode(t, batch.None, large...))
		c.Append(id, "last")
		c.Settle()
		without := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Broker.Number(id) == 0 })]
		for from := uint64(1); from < 3003; {
			request := &varvev1.ReadRequest{Stream: "default/mixed", Start: &varvev1.ReadRequest_Offset{Offset: from}}
			want, err := c.Leader(id).Client.Streams.Read(c.Context(), request)
			c.Must(err)
			got, err := without.Client.Streams.Read(c.Context(), request)
			c.Must(err)
			if got.String() != want.String() {
				t.Fatalf("the page at %d has %d records and ends at %d, want the leader's with %d that ends at %d",
					from, len(got.GetRecords()), got.GetNextOffset(), len(want.GetRecords()), want.GetNextOffset())
			}
			from = got.GetNextOffset()
		}
	})
}
