package server_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// sendToStream sends an HTTP request for a stream of the default namespace, and checks its status.
func sendToStream(n *nodetest.Node, method, name, body string, want int) (http.Header, string) {
	c := n.Cluster()
	c.T.Helper()
	response, answer, err := n.Client.Do(c.Context(), method, "/v1/stream/"+name, http.Header{"Content-Type": {"text/plain"}}, []byte(body))
	c.Must(err)
	if response.StatusCode != want {
		c.T.Fatalf("status of %s %s = %d (%s), want %d", method, name, response.StatusCode, answer, want)
	}
	return response.Header, string(answer)
}

// putEmpty creates a stream without content.
func putEmpty(n *nodetest.Node, name string) meta.ShardID {
	n.Cluster().T.Helper()
	sendToStream(n, http.MethodPut, name, "", http.StatusCreated)
	return n.Cluster().Shard(meta.DefaultNamespace+"/"+name, 0)
}

// putAndPost creates a stream and appends to it, through one broker.
func putAndPost(n *nodetest.Node, name string) meta.ShardID {
	n.Cluster().T.Helper()
	id := putEmpty(n, name)
	sendToStream(n, http.MethodPost, name, "one", http.StatusNoContent)
	return id
}

func TestTheBrokerOfTheFirstAppendLeadsUpToItsShare(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		const streams, spread = 600, 60
		c.CreateNamespace(meta.DefaultNamespace)
		for i := range streams {
			putAndPost(c.Nodes[0], fmt.Sprint("one-", i))
		}
		if got := c.Nodes[0].Broker.Leading(); got > streams*2/5 {
			t.Errorf("the broker that got all requests leads %d of %d streams, want at most two fifths", got, streams)
		}
		for i := range spread {
			n := c.Nodes[1+i%2]
			hasShare := n.Broker.Leading()*3 > streams+i
			if got := c.Leader(putAndPost(n, fmt.Sprint("two-", i))); got != n && !hasShare {
				t.Fatalf("leader of a stream that was first written through %s = %s, want the same", n.ID, got.ID)
			}
		}
	})
}

func TestAStreamHasNoReplicasUntilItsFirstAppend(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace(meta.DefaultNamespace)
		header, _ := sendToStream(c.Nodes[0], http.MethodPut, "s", "", http.StatusCreated)
		start := header.Get("Stream-Next-Offset")
		header, _ = sendToStream(c.Nodes[1], http.MethodHead, "s", "", http.StatusOK)
		if got := header.Get("Stream-Next-Offset"); got != start {
			t.Errorf("offset of HEAD = %q, want that of PUT, %q", got, start)
		}
		c.Advance(time.Minute)
		row, err := c.Any().Catalog.Shard(t.Context(), c.Shard(meta.DefaultNamespace+"/s", 0))
		c.Must(err)
		if row.State != catalog.ShardCreated {
			t.Errorf("state of an unused shard = %s, want %s", row.State, catalog.ShardCreated)
		}
		sendToStream(c.Nodes[0], http.MethodPost, "s", "one", http.StatusNoContent)
		if _, got := sendToStream(c.Nodes[2], http.MethodGet, "s?offset="+start, "", http.StatusOK); got != "one" {
			t.Errorf("content from the offset of PUT = %q, want %q", got, "one")
		}
	})
}

// The broker that places the shards has not yet heard that another one has a new disk.
// Rows: D4
func TestD4_ADiskIsLostBetweenCreationAndFirstAppend(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "brokers/", time.Minute)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace(meta.DefaultNamespace)
		c.Advance(5 * time.Minute)
		late, lost := c.Node("c"), c.Node("b")
		var ids []meta.ShardID
		for i := range 9 {
			ids = append(ids, putEmpty(late, fmt.Sprint("s", i)))
		}
		lost.Kill()
		lost.StartOn(vfstest.NewMem(1))
		time.Sleep(time.Second)
		for _, id := range ids {
			sendToStream(late, http.MethodPost, id.Stream.Name, "one", http.StatusNoContent)
		}
		member, _ := lost.Broker.Identity()
		for _, id := range ids {
			row, err := c.Any().Catalog.Shard(t.Context(), id)
			c.Must(err)
			if got, _ := row.Member(lost.ID); got != member {
				t.Errorf("member of shard %s = %s, want the new disk, %s", id, got, member)
			}
			c.Holds(id, "one")
		}
	})
}

// Rows: N12
func TestN12_AStreamThatWasDeletedBeforeItsFirstAppendStaysDeleted(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("a", "streams/", 2*time.Second)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace(meta.DefaultNamespace)
		late := c.Node("a")
		putEmpty(late, "s")
		_, _, err := c.Node("b").Broker.Delete(c.Context(), meta.StreamName{Namespace: meta.DefaultNamespace, Name: "s"}, 0) // It tells no other broker.
		c.Must(err)
		sendToStream(late, http.MethodPost, "s", "one", http.StatusNotFound)
		if held := late.Broker.HeldNames(); len(held) != 0 {
			t.Errorf("streams with a replica = %v, want none", held)
		}
	})
}
