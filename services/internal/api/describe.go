package api

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Refresh adds the effective settings to a row that was just read or written, and drops the
// broker's older cache entry.
func (c *Core) Refresh(ctx context.Context, row catalog.StreamRow) (Stream, error) {
	c.Broker.Streams().Forget(row.Name)
	ns, err := c.Catalog.Namespace(catalog.Recent(ctx), row.Name.Namespace)
	if err != nil {
		return Stream{}, err
	}
	return c.Broker.Streams().Effective(row, ns.Config), nil
}

// DescribeStream authorizes the verb describe, and returns a stream as the catalog has it now.
func (c *Core) DescribeStream(ctx context.Context, by Caller, name string) (_ Stream, err error) {
	defer c.Complete(ctx, &err)
	n, _, err := c.AuthorizeStream(ctx, by, access.Describe, StreamRef{Name: name})
	if err != nil {
		return Stream{}, err
	}
	row, err := c.CurrentRow(ctx, n)
	if err != nil {
		return Stream{}, NameDeleted(n, 0, err)
	}
	return c.Refresh(ctx, row)
}

// EachStream visits the streams of a namespace whose names begin with a prefix.
func (c *Core) EachStream(ctx context.Context, namespace, prefix string, visit func(catalog.StreamRow)) error {
	for after := ""; ; {
		rows, next, err := c.Catalog.Streams().List(ctx, namespace, prefix, after, 0)
		for _, row := range rows {
			visit(row)
		}
		if after = next; err != nil || next == "" {
			return err
		}
	}
}

// CompactedLag returns the part of a lag that compaction has removed from the end of a shard. No record lets
// a consumer commit these offsets.
func (c *Core) CompactedLag(ctx context.Context, id meta.ShardID, p *replica.Position, start, visible meta.Offset) uint64 {
	gap := c.Broker.Reads().TrailingGap(ctx, id)
	return p.Unfinished(max(start, gap.First), min(visible, gap.Next))
}
