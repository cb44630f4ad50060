package storage_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// corrupting is a bucket that flips a bit in each new object of a kind.
type corrupting struct {
	bucket.Bucket
	kind string
}

func (b corrupting) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	info, err := b.Bucket.Put(ctx, key, body, o)
	if err == nil && nodetest.KindOf(key) == b.kind {
		err = nodetest.Flipped.Apply(ctx, b.Bucket, key)
	}
	return info, err
}

func TestACopyKeepsWhatADamagedObjectReplaces(t *testing.T) {
	withReplacing(t, func(t *testing.T, c replacing) {
		cluster, err := c.Any().Catalog.Cluster(c.Context())
		c.Must(err)
		copyTo := func(target bucket.Bucket) error {
			_, err := backup.Copy(t.Context(), backup.CopyOptions{From: c.Bucket, To: target, Cluster: c.Any().SDK(), ID: cluster.ID})
			return err
		}
		merged, packed, deleted := c.compacted("t/merged", time.Hour), c.Create("t/packed", 1)[0], c.Create("t/deleted", 1)[0]
		c.put(merged, "a1")
		c.put(packed, "b1")
		c.put(deleted, "c1")
		first := mem.New("target")
		c.Must(copyTo(first))
		old, err := nodetest.Objects(c.Context(), first)
		c.Must(err)
		c.Delete(deleted)
		for range 7 {
			c.put(merged, "a1")
		}
		c.await(merged, "the segments are merged", func(m *tiering.Manifest) bool { return len(m.Segments) == 1 })

		for _, kind := range []string{"segment", "manifest", "rewritten pack", "index part", "root", "snapshot part", "snapshot descriptor"} {
			target := nodetest.CloneBucket(t, first)
			if err := copyTo(corrupting{target, kind}); err == nil || !strings.Contains(err.Error(), "run the copy again") {
				t.Errorf("damaged %s: the copy returned %v, want the advice to run it again", kind, err)
			}
			for key := range old {
				if _, err := target.Head(c.Context(), key); err != nil && nodetest.KindOf(key) != "" {
					t.Errorf("damaged %s: %v, want all objects of the first copy", kind, err)
				}
			}
			c.Must(copyTo(target))
			restored, _ := c.Restored(target, restore.Options{Deep: true})
			restored.Holds(merged, slices.Repeat([]string{"a1"}, 8)...)
			restored.Holds(packed, "b1")
			restored.Kill()
		}
	})
}
