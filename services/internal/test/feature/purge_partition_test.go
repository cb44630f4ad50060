package feature_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Such a broker stays registered, but cannot confirm the purge.
func TestAPurgeSucceedsBesideABrokerWithANetworkFault(t *testing.T) {
	// The purge must outlast this, and it is longer than one attempt to tell a broker.
	late := func(n *nodetest.Node, o *node.Options) {
		nodetest.LateWatches(n.ID, "recovery/purged/", 3*time.Second)(n, o)
	}
	for _, fault := range nodetest.PartialFaults() {
		if fault.Part != fitness.Network {
			continue
		}
		t.Run(fault.Name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: late}, func(t *testing.T, c *nodetest.Cluster) {
				w := newFeedWorld(c)
				for _, n := range c.Nodes {
					w.source(string(n.ID), purgedValue)
					w.Must(n.Broker.Purges().Await(w.Context()))
				}
				w.awaitCopies(len(c.Nodes))
				victim := c.Nodes[2]
				defer fault.Begin(victim)()
				c.Advance(30 * time.Second)

				for _, n := range c.Nodes[:2] {
					before := victim.Broker.Purges().Version()
					w.Must(errorOf(n.SDK().PurgeStream(w.Context(), "n/chat/"+string(n.ID), 0)))
					if victim.Broker.Purges().Version() == before {
						t.Errorf("the purge through broker %s returns before broker %s knows of it", n.ID, victim.ID)
					}
				}
			})
		})
	}
}

// A broker that has the only replica of a shard keeps taking requests.
func TestAPurgeSucceedsThroughAnIsolatedBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.source("bob", purgedValue)
		w.awaitCopies(1)
		isolated := w.Leader(w.feed)
		defer isolated.Isolate()()
		c.Advance(30 * time.Second)
		w.Must(errorOf(isolated.SDK().PurgeStream(w.Context(), "n/chat/bob", 0)))
	})
}

// Such a broker loses its registration, so the purge does not wait for it.
func TestAnOpenReaderOfABrokerThatIsCutOffGetsNoPurgedCopies(t *testing.T) {
	// A few copies are on their way when the purge begins. All of them do not fit into the buffers.
	const copies, inTransit = 80, 8
	value := strings.Repeat("x", 200_000)
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		bob := w.source("bob", value)
		for range copies - 1 {
			w.Append(bob, value)
		}
		w.awaitCopies(copies)
		victim := w.Leader(w.feed)
		sound := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n != victim })]

		ctx, cancel := context.WithTimeout(w.Context(), 20*time.Second)
		defer cancel()
		next, stop := iter.Pull2(victim.SDK().Read(ctx, feedStream, sdk.FromStart()))
		defer stop()
		_, err, _ := next()
		w.Must(err)
		defer victim.Isolate()()
		defer victim.CutCatalog()()
		w.Must(errorOf(sound.SDK().PurgeStream(w.Context(), "n/chat/bob", 0)))

		late := 0
		for _, err, more := next(); more && err == nil; _, err, more = next() {
			late++
		}
		if late > inTransit {
			t.Errorf("the reader gets %d copies after the purge, want at most %d", late, inTransit)
		}
	})
}

// The leader of a shard with one replica goes on serving without the catalog, but a purge would leave it out.
func TestABrokerWithoutItsRegistrationServesNoFeedToAnOpenKafkaConnection(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1", kafkaInN}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.source("bob", purgedValue)
		w.awaitCopies(1)
		victim := w.Leader(w.feed)
		sound := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n != victim })]
		connection := victim.DialKafka()
		getsCopy := func() bool {
			response, err := connection.Do(feedFetchRequest("all", 0))
			if errors.Is(err, io.EOF) { // The broker closes its Kafka connections a moment later.
				return false
			}
			w.Must(err)
			return bytes.Contains(response.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches, []byte(purgedValue))
		}
		w.Eventually("the connection gets the copy", getsCopy)

		heal := victim.CutCatalog()
		w.Eventually("the registration expires", func() bool {
			_, registered := sound.Broker.Registry().Find(victim.ID)
			return !registered
		})
		if getsCopy() {
			t.Error("the connection gets the copy from a broker that is not registered")
		}
		heal()
		w.Eventually("the broker reads the purges again", func() bool { return victim.Broker.Purges().Confirm(w.Context()) == nil })
		w.wantCopiesNow(purgedValue)
	})
}
