package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Seek returns where a read of a shard would begin with a start option such as [FromTime]. No record need
// be readable there yet.
func (c *Client) Seek(ctx context.Context, s Shard, from ReadOption) (Position, error) {
	var o reading
	if from(&o); o.bad != nil {
		return Position{}, o.bad
	}
	op := "seek in " + s.String()
	if o.start == nil || o.shard != nil {
		return Position{}, invalidf(op, "use FromStart, FromTail, FromOffset, FromTime or FromLast")
	}
	q := &varvev1.ReadRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, MaxRecords: new(uint64)}
	o.start(q)
	page, err := call(ctx, c, op, readOnly, q, func(e *endpoint, ctx context.Context, q *varvev1.ReadRequest) (*varvev1.ReadResponse, error) {
		return e.streams.Read(ctx, q)
	})
	return Position{Shard: s.Number, Offset: page.GetNextOffset(), Incarnation: page.GetIncarnation(), Lineage: page.GetLineage()}, err
}
