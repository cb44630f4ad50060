package nodetest

import (
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Create creates a stream, and its namespace if that is missing. It returns the shards.
func (c *Cluster) Create(name string, shards uint32) []meta.ShardID {
	c.T.Helper()
	return c.CreateWith(&varvev1.CreateStreamRequest{Stream: name, Shards: shards})
}

// CreateWith is Create with a whole request.
func (c *Cluster) CreateWith(request *varvev1.CreateStreamRequest) []meta.ShardID {
	c.T.Helper()
	name, err := meta.ParseStreamName(request.GetStream())
	if err != nil {
		c.T.Fatal(err)
	}
	client := c.Any().Client.Catalog
	_, err = client.CreateNamespace(c.Context(), &varvev1.CreateNamespaceRequest{Namespace: name.Namespace})
	if err != nil && connect.CodeOf(err) != connect.CodeAlreadyExists {
		c.T.Fatalf("creating namespace %s: %v", name.Namespace, err)
	}
	stream := call(c, client.CreateStream, request).GetStream()
	var ids []meta.ShardID
	for shard := range stream.GetShards() {
		ids = append(ids, meta.ShardID{Stream: name, Incarnation: meta.Incarnation(stream.GetIncarnation()), Shard: shard})
	}
	return ids
}

// Append appends values as one batch.
func (c *Cluster) Append(id meta.ShardID, values ...string) *varvev1.AppendResponse {
	c.T.Helper()
	return call(c, c.Any().Client.Streams.Append, appendRequest(id, values))
}

// Archive is Append that waits until the bucket has the records.
func (c *Cluster) Archive(id meta.ShardID, values ...string) *varvev1.AppendResponse {
	c.T.Helper()
	request := appendRequest(id, values)
	request.Ack = varvev1.Ack_ACK_ARCHIVE
	return call(c, c.Any().Client.Streams.Append, request)
}

func appendRequest(id meta.ShardID, values []string) *varvev1.AppendRequest {
	request := &varvev1.AppendRequest{Stream: id.Stream.String(), Incarnation: new(uint64(id.Incarnation)), Shard: &id.Shard}
	for _, value := range values {
		request.Records = append(request.Records, &varvev1.Record{Value: []byte(value)})
	}
	return request
}

// Read returns the values from an offset to the tail.
func (c *Cluster) Read(id meta.ShardID, from meta.Offset) []string {
	c.T.Helper()
	return c.ReadThrough(c.Any(), id, from)
}

// ReadThrough is Read through one broker, which answers from its own replica if it has one.
func (c *Cluster) ReadThrough(n *Node, id meta.ShardID, from meta.Offset) (values []string) {
	c.T.Helper()
	for next := uint64(from); ; {
		page := call(c, n.Client.Streams.Read, &varvev1.ReadRequest{
			Stream: id.Stream.String(), Incarnation: new(uint64(id.Incarnation)), Shard: id.Shard,
			Start: &varvev1.ReadRequest_Offset{Offset: next},
		})
		for _, record := range page.GetRecords() {
			values = append(values, string(record.GetValue()))
		}
		if page.GetNextOffset() == next {
			return values
		}
		next = page.GetNextOffset()
	}
}

// Leader returns the broker that the catalog names as a shard's leader, or nil.
func (c *Cluster) Leader(id meta.ShardID) *Node {
	c.T.Helper()
	row, err := c.Any().Catalog.Shard(c.Context(), id)
	if err != nil {
		c.T.Fatalf("reading shard %s from the catalog: %v", id, err)
	}
	return c.Node(row.Leader.Broker)
}

// Lead gives a shard's next epoch to a broker, as the controller may, and waits until it leads.
func (c *Cluster) Lead(n *Node, id meta.ShardID) {
	c.T.Helper()
	if err := c.TryLead(c.Context(), n, id); err != nil {
		c.T.Fatalf("broker %s does not lead %s: %v", n.ID, id, err)
	}
}

// TryLead is Lead that gives up when ctx ends.
func (c *Cluster) TryLead(ctx context.Context, n *Node, id meta.ShardID) error {
	for previous := error(nil); ; time.Sleep(20 * time.Millisecond) {
		row, err := n.Catalog.Shard(ctx, id)
		self, boot := n.Broker.Identity()
		if err == nil && (row.Leader != self || row.Boot != boot) {
			row, err = n.Catalog.Shards().Grant(ctx, row, self, boot, nil)
		}
		if err == nil {
			_, err = n.Broker.Lead(ctx, id)
		}
		// A former leader serves its old epoch until it hears of a later one.
		if view, _ := n.Broker.ReplicaView(id); err == nil && view.LastEpoch >= row.Epoch {
			c.awaitEpoch(id, row.Epoch)
			return nil
		}
		if ctx.Err() != nil {
			return errors.Join(previous, err, ctx.Err())
		}
		previous = err
	}
}

// call makes a call, and repeats it while the broker says that this is safe and may help.
func call[Q, R any](c *Cluster, rpc func(context.Context, *Q) (*R, error), request *Q) *R {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	for {
		response, err := rpc(ctx, request)
		if err == nil {
			return response
		}
		time.Sleep(100 * time.Millisecond)
		if d := Detail(err); !d.GetRetryable() || d.GetApplied() != varvev1.Applied_APPLIED_NO || ctx.Err() != nil {
			c.T.Fatalf("%T: %v", request, err)
		}
	}
}

// awaitEpoch waits until every replica of a shard has an epoch's first entry. A new leader needs only a
// majority, so the former one may still accept a request, whose outcome would be unknown. The wait
// is bounded, because a test may have cut a replica off.
func (c *Cluster) awaitEpoch(id meta.ShardID, epoch meta.Epoch) {
	behind := func(n *Node) bool {
		view, held := n.Broker.ReplicaView(id)
		return held && view.LastEpoch < epoch
	}
	for i := 0; i < 100 && slices.ContainsFunc(c.Running(), behind); i++ {
		time.Sleep(time.Millisecond)
	}
}
