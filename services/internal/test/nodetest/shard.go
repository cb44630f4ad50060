package nodetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// CreateNamespace creates a namespace with the default settings.
func (c *Cluster) CreateNamespace(name string) {
	c.T.Helper()
	call(c, c.Any().Client.Catalog.CreateNamespace, &varvev1.CreateNamespaceRequest{Namespace: name})
}

// LedBy creates a stream of one shard with the record "first", and makes a broker its leader.
func (c *Cluster) LedBy(n *Node, stream string) meta.ShardID {
	c.T.Helper()
	id := c.Create(stream, 1)[0]
	c.Append(id, "first")
	c.Lead(n, id)
	return id
}

// Shard returns a shard of the stream that has a name now. The lookup does not count as a use.
func (c *Cluster) Shard(stream string, number uint32) meta.ShardID {
	c.T.Helper()
	name, err := meta.ParseAnyStreamName(stream)
	if err != nil {
		c.T.Fatal(err)
	}
	row, err := c.Any().Catalog.Stream(c.T.Context(), name)
	if err != nil {
		c.T.Fatalf("reading stream %s from the catalog: %v", stream, err)
	}
	return row.Shard(number)
}

// Grow adds shards to a stream, and returns all of them.
func (c *Cluster) Grow(stream string, shards uint32) (ids []meta.ShardID) {
	c.T.Helper()
	grown, err := c.Any().SDK().GrowStream(c.Context(), stream, shards, 0)
	if err != nil || grown.GetShards() != shards {
		c.T.Fatalf("GrowStream = %v, %v, want %d shards", grown, err, shards)
	}
	for id := c.Shard(stream, 0); id.Shard < shards; id.Shard++ {
		ids = append(ids, id)
	}
	return ids
}

// Delete deletes the stream to which a shard belongs.
func (c *Cluster) Delete(id meta.ShardID) {
	c.T.Helper()
	request := &varvev1.DeleteStreamRequest{Stream: id.Stream.String(), Incarnation: new(uint64(id.Incarnation))}
	call(c, c.Any().Client.Catalog.DeleteStream, request)
}

// Fill appends one batch with a number of small records to each shard.
func (c *Cluster) Fill(ids []meta.ShardID, records int) {
	c.T.Helper()
	for _, id := range ids {
		c.Append(id, slices.Repeat([]string{"value"}, records)...)
	}
}

// AppendBatch appends an encoded batch.
func (c *Cluster) AppendBatch(id meta.ShardID, data []byte) *varvev1.AppendResponse {
	c.T.Helper()
	request := appendRequest(id, nil)
	request.Batch = data
	return call(c, c.Any().Client.Streams.Append, request)
}

// Encode returns a batch without a producer.
func Encode(t testing.TB, compression batch.Compression, records ...batch.Record) []byte {
	t.Helper()
	// A shared codec's compressor would belong to the synctest bubble that used it first.
	data, err := new(batch.Codec).Encode(records, compression, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Hibernates reports whether the catalog has a shard as hibernating.
func (c *Cluster) Hibernates(id meta.ShardID) bool {
	c.T.Helper()
	row, err := c.Any().Catalog.Shard(c.T.Context(), id)
	if err != nil {
		c.T.Fatalf("reading shard %s from the catalog: %v", id, err)
	}
	return row.State == catalog.ShardHibernating
}

// AwaitHibernation waits up to ten minutes for each shard to hibernate; see --hibernate-after.
func (c *Cluster) AwaitHibernation(ids ...meta.ShardID) {
	c.T.Helper()
	for _, id := range ids {
		c.Within(10*time.Minute, fmt.Sprintf("shard %s hibernates", id), func() bool { return c.Hibernates(id) })
	}
	c.Settle()
}
