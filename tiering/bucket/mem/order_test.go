package mem

import (
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
)

func TestConformanceInFolderOrder(t *testing.T) {
	buckettest.Run(t, buckettest.Options{FolderOrder: true}, func(t *testing.T) bucket.Bucket { return NewFolderOrdered(t.Name()) })
}
