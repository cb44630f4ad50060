package sdk

import (
	"context"

	"google.golang.org/protobuf/proto"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

type (
	// Snapshot is a snapshot of a cluster.
	Snapshot = varvev1.Snapshot
	// Undelete says what to copy out of a snapshot. RequestId is the same for all calls of
	// one copy.
	Undelete = varvev1.UndeleteStreamRequest
	// Undeleted says how far a copy is.
	Undeleted = varvev1.UndeleteStreamResponse
	// CapturedShard is what a shard goes on from in a snapshot.
	CapturedShard = varvev1.CapturedShard
)

// CreateSnapshot begins a snapshot. [Client.Snapshots] tells how far it is.
func (c *Client) CreateSnapshot(ctx context.Context) (*Snapshot, error) {
	r, err := operate(ctx, c, "take a snapshot", certain, &varvev1.CreateSnapshotRequest{}, varvev1connect.ClusterServiceClient.CreateSnapshot)
	return r.GetSnapshot(), err
}

// Snapshots lists all snapshots, oldest first, or describes the one with an id.
func (c *Client) Snapshots(ctx context.Context, id string) ([]*Snapshot, error) {
	r, err := operate(ctx, c, "list snapshots", readOnly, &varvev1.ListSnapshotsRequest{Snapshot: id}, varvev1connect.ClusterServiceClient.ListSnapshots)
	return r.GetSnapshots(), err
}

// DeleteSnapshot gives a snapshot up.
func (c *Client) DeleteSnapshot(ctx context.Context, id string) error {
	_, err := operate(ctx, c, "delete snapshot "+id, always, &varvev1.DeleteSnapshotRequest{Snapshot: id}, varvev1connect.ClusterServiceClient.DeleteSnapshot)
	return err
}

// UndeleteStream copies a stream out of a snapshot. The copy goes on by itself: repeat the
// call until it is done.
func (c *Client) UndeleteStream(ctx context.Context, u *Undelete) (*Undeleted, error) {
	if u != nil {
		u = proto.CloneOf(u)
		u.Stream, u.As = fullName(u.GetStream()), fullName(u.GetAs())
	}
	return operate(ctx, c, "undelete "+u.GetStream(), always, u, varvev1connect.ClusterServiceClient.UndeleteStream)
}

// CaptureShards is what brokers ask each other for a snapshot.
func (c *Client) CaptureShards(ctx context.Context, shards []Shard) ([]*CapturedShard, error) {
	q := &varvev1.CaptureShardsRequest{}
	for _, s := range shards {
		q.Shards = append(q.Shards, &varvev1.ShardName{Stream: fullName(s.Stream), Incarnation: s.Incarnation, Shard: s.Number})
	}
	r, err := operate(ctx, c, "capture shards", certain, q, varvev1connect.ClusterServiceClient.CaptureShards)
	return r.GetShards(), err
}
