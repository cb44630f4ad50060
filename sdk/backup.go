package sdk

import (
	"context"
	"iter"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

type (
	// BucketDescription names a cluster's bucket, and lists the damage that is known in it.
	BucketDescription = varvev1.DescribeBucketResponse
	// Damage is a damaged shard, pack or snapshot.
	Damage = varvev1.Damage
	// LeftOutStream is a stream that is in the bucket, and that a restore did not take into the cluster.
	LeftOutStream = varvev1.LeftOutStream
	// Adopted is the result of [Client.AdoptLeftOut].
	Adopted = varvev1.AdoptLeftOutResponse
)

// callBackup calls a method of the backup service.
func callBackup[Q, A any](ctx context.Context, c *Client, op string, request *Q,
	method func(varvev1connect.BackupServiceClient, context.Context, *Q) (*A, error),
) (*A, error) {
	return call(ctx, c, op, always, request, func(e *endpoint, ctx context.Context, r *Q) (*A, error) { return method(e.backup, ctx, r) })
}

// DescribeBucket describes the cluster's bucket.
func (c *Client) DescribeBucket(ctx context.Context) (*BucketDescription, error) {
	return callBackup(ctx, c, "describe the bucket", &varvev1.DescribeBucketRequest{}, varvev1connect.BackupServiceClient.DescribeBucket)
}

// RepairDamage repairs an item of a [BucketDescription], and permanently gives up whatever is lost of it.
// With dryRun it only reports what it would do. The result is nil unless the item is a shard.
func (c *Client) RepairDamage(ctx context.Context, d *Damage, dryRun bool) (*Repaired, error) {
	r, err := callBackup(ctx, c, "repair damage", &varvev1.RepairDamageRequest{Damage: d, Apply: !dryRun}, varvev1connect.BackupServiceClient.RepairDamage)
	return r.GetShard(), err
}

// ConfirmSettings lets records expire again after a restore that could not prove its settings to be the newest.
func (c *Client) ConfirmSettings(ctx context.Context) error {
	_, err := callBackup(ctx, c, "confirm the settings", &varvev1.ConfirmSettingsRequest{}, varvev1connect.BackupServiceClient.ConfirmSettings)
	return err
}

// LeftOut yields the streams that a restore left out. A pair with an error is the last.
func (c *Client) LeftOut(ctx context.Context) iter.Seq2[*LeftOutStream, error] {
	return func(yield func(*LeftOutStream, error) bool) {
		for token := ""; ; {
			page, err := callBackup(ctx, c, "list left-out streams", &varvev1.ListLeftOutRequest{PageToken: token}, varvev1connect.BackupServiceClient.ListLeftOut)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, s := range page.GetStreams() {
				if !yield(s, nil) {
					return
				}
			}
			if token = page.GetNextPageToken(); token == "" {
				return
			}
		}
	}
}

// AdoptLeftOut takes left-out streams into the cluster. Names are namespaces, or full names of streams.
// Without acceptLoss, it adopts nothing if any of their objects is missing.
func (c *Client) AdoptLeftOut(ctx context.Context, names []string, acceptLoss bool) (*Adopted, error) {
	request := &varvev1.AdoptLeftOutRequest{Names: names, AcceptLoss: acceptLoss}
	return callBackup(ctx, c, "adopt left-out streams", request, varvev1connect.BackupServiceClient.AdoptLeftOut)
}

// PurgeLeftOut permanently deletes left-out streams, and returns how many. Names are as for [Client.AdoptLeftOut].
func (c *Client) PurgeLeftOut(ctx context.Context, names []string) (uint64, error) {
	r, err := callBackup(ctx, c, "purge left-out streams", &varvev1.PurgeLeftOutRequest{Names: names}, varvev1connect.BackupServiceClient.PurgeLeftOut)
	return r.GetStreams(), err
}
