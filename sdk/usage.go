package sdk

import (
	"cmp"
	"context"
	"maps"
	"slices"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// BucketRequests counts the requests that one broker has sent to the bucket since it started.
	BucketRequests = varvev1.BucketRequests
	// BucketFolder is the number and size of the objects in one top-level folder of the bucket.
	BucketFolder = varvev1.BucketFolder
)

// BucketRequests returns the request counts of all running brokers, by name. A broker that did
// not report has an UnknownReason.
func (c *Client) BucketRequests(ctx context.Context) ([]*BucketRequests, error) {
	r, err := call(ctx, c, "count bucket requests", readOnly, &varvev1.GetBucketRequestsRequest{},
		func(e *endpoint, ctx context.Context, r *varvev1.GetBucketRequestsRequest) (*varvev1.GetBucketRequestsResponse, error) {
			return e.usage.GetBucketRequests(ctx, r)
		})
	return r.GetBrokers(), err
}

// MeasureBucket returns the sizes of the bucket's top-level folders, by name. The server lists
// the whole bucket, which costs one LIST request for each 1,000 objects.
func (c *Client) MeasureBucket(ctx context.Context) ([]*BucketFolder, error) {
	sums := map[string]*BucketFolder{}
	for part, err := range pages(func(token string) ([]*BucketFolder, string, error) {
		r, err := call(ctx, c, "measure the bucket", readOnly, &varvev1.MeasureBucketRequest{PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.MeasureBucketRequest) (*varvev1.MeasureBucketResponse, error) {
				return e.usage.MeasureBucket(ctx, r)
			})
		return r.GetFolders(), r.GetNextPageToken(), err
	}) {
		if err != nil {
			return nil, err
		}
		before := sums[part.GetName()]
		sums[part.GetName()] = &BucketFolder{Name: part.GetName(), Objects: before.GetObjects() + part.GetObjects(), Bytes: before.GetBytes() + part.GetBytes()}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *BucketFolder) int { return cmp.Compare(a.GetName(), b.GetName()) }), nil
}
