package s3

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/varve-io/varve/tiering/bucket"
)

var _ bucket.Versioned = (*Bucket)(nil)

// KeepsOldVersions reads the bucket's versioning state, which needs the permission
// s3:GetBucketVersioning. It makes one attempt and uses no retry budget, so a refusal
// does not slow other requests. A store that does not implement the request keeps no versions.
func (b *Bucket) KeepsOldVersions(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, b.opts.RequestTimeout)
	defer cancel()
	out, err := b.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: b.name()})
	switch {
	case err == nil:
		return out.Status != "", nil
	case unsupported(err):
		return false, nil
	}
	return false, b.fail("read the versioning state of", "", err)
}
