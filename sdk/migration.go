package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// Migration has the calls with which "varve migrate" copies Kafka topics into streams. The protobuf service
// MigrationService describes them. Each is repeated after a temporary failure, until its context ends.
type Migration struct{ client *Client }

// Migration returns the calls for copies of Kafka topics.
func (c *Client) Migration() Migration { return Migration{c} }

func callMigration[Q, A any](ctx context.Context, m Migration, op string, s safety, request *Q,
	method func(varvev1connect.MigrationServiceClient, context.Context, *Q) (*A, error),
) (*A, error) {
	r, err := call(ctx, m.client, op, s, request, func(e *endpoint, ctx context.Context, r *Q) (*A, error) { return method(e.migration, ctx, r) })
	return r, err
}

// Begin creates the copy of a topic, or updates its settings.
func (m Migration) Begin(ctx context.Context, r *varvev1.BeginCopyRequest) (*varvev1.TopicCopy, error) {
	out, err := callMigration(ctx, m, "begin the copy "+r.GetStream(), always, r, varvev1connect.MigrationServiceClient.BeginCopy)
	return out.GetCopy(), err
}

// Append stores a range of a partition, if that continues its shard.
func (m Migration) Append(ctx context.Context, r *varvev1.AppendCopyRequest) (*varvev1.AppendCopyResponse, error) {
	return callMigration(ctx, m, "append to the copy "+r.GetStream(), always, r, varvev1connect.MigrationServiceClient.AppendCopy)
}

// Stop records that a copy cannot continue.
func (m Migration) Stop(ctx context.Context, r *varvev1.StopCopyRequest) (*varvev1.TopicCopy, error) {
	out, err := callMigration(ctx, m, "stop the copy "+r.GetStream(), always, r, varvev1connect.MigrationServiceClient.StopCopy)
	return out.GetCopy(), err
}

// Promote ends a copy, and lets clients use its stream.
func (m Migration) Promote(ctx context.Context, r *varvev1.PromoteCopyRequest) (*varvev1.TopicCopy, error) {
	out, err := callMigration(ctx, m, "promote "+r.GetStream(), always, r, varvev1connect.MigrationServiceClient.PromoteCopy)
	return out.GetCopy(), err
}

// Describe returns a page of copies.
func (m Migration) Describe(ctx context.Context, r *varvev1.DescribeCopiesRequest) (*varvev1.DescribeCopiesResponse, error) {
	return callMigration(ctx, m, "describe the copies in "+r.GetNamespace(), readOnly, r, varvev1connect.MigrationServiceClient.DescribeCopies)
}
