package feature_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// wantFence checks that the shards of default/s take appends only with a token.
func wantFence(c *nodetest.Cluster, shards uint32, token string) {
	c.T.Helper()
	for shard := range shards {
		appendWith := func(token *string) error {
			request := &varvev1.AppendRequest{Stream: "default/s", Shard: &shard, FenceToken: token, Records: []*varvev1.Record{{Value: []byte("v")}}}
			return errorOf(c.Nodes[int(shard)%len(c.Nodes)].Client.Streams.Append(c.Context(), request))
		}
		nodetest.Refused(c.T, appendWith(nil), varvev1.Reason_REASON_FENCE_TOKEN)
		nodetest.Refused(c.T, appendWith(new("former")), varvev1.Reason_REASON_FENCE_TOKEN)
		c.Must(appendWith(&token))
	}
}

// growInCatalog leaves a growth as a broker does that crashes before it has passed the fence on.
func growInCatalog(c *nodetest.Cluster, id meta.ShardID, shards uint32) {
	c.T.Helper()
	c.Must(errorOf(c.Any().Catalog.Streams().Grow(c.Context(), catalog.GrowStream{Name: id.Stream, Shards: shards})))
	c.Settle()
}

func TestFenceCoversAllShardsAndAddedOnes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("default/s", 3)
		c.Must(c.Any().SDK().FenceStream(c.Context(), "s", "writer", true))
		wantFence(c, 3, "writer")
		c.AwaitHibernation(ids...)
		c.Grow("default/s", 6)
		wantFence(c, 6, "writer")
		c.Must(c.Any().SDK().FenceStream(c.Context(), "s", "next", true))
		wantFence(c, 6, "next")
	})
}

func TestAddedShardTakesNoAppendBeforeItHasTheFence(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/s", 1)[0]
		c.Must(c.Any().SDK().FenceStream(c.Context(), "s", "writer", true))
		growInCatalog(c, id, 2)
		wantFence(c, 2, "writer")

		growInCatalog(c, id, 3)
		if code := c.Any().Produce("s", 2, nodetest.Encode(t, batch.None, batch.Record{Value: []byte("v")})); code != kafka.CodePolicyViolation {
			t.Errorf("a Kafka producer gets code %d from the added shard, want POLICY_VIOLATION", code)
		}

		// The inherited fence does not undo a later change.
		growInCatalog(c, id, 4)
		c.Must(errorOf(c.Any().Client.Streams.Fence(c.Context(), &varvev1.FenceRequest{Stream: "default/s", Shard: 3})))
		c.Append(c.Shard("default/s", 3), "unfenced")
	})
}

func TestOnlyBrokersInspectAFence(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("default/s", 1)
		_, err := c.Any().Client.Streams.Fence(c.Context(), &varvev1.FenceRequest{Stream: "default/s", Inspect: true})
		nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
	})
}
