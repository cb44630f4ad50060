//go:build minio && versity

package s3

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/versity"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
)

// Rows: T6. The same on a store by other people.
func TestConformanceOfVersity(t *testing.T) {
	other, err := versity.Start(t.Context(), store.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(other.Kill)
	if err := other.MakeBucket(t.Context(), testBucket); err != nil {
		t.Fatal(err)
	}
	buckettest.Run(t, buckettest.Options{Large: int64(largeSize()), FoldersUnchecked: true}, func(t *testing.T) bucket.Bucket {
		o := testOptions()
		o.AccessKey, o.SecretKey = other.AccessKey(), other.SecretKey()
		return openAt(t, other.URL(testBucket, fmt.Sprintf("t%d", prefixN.Add(1))), o)
	})
}
