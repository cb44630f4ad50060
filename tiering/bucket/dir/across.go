package dir

import (
	"context"
	"crypto/rand"
	"path"

	"github.com/varve-io/varve/tiering/bucket"
)

// publishAcross gives an upload a key whose folder is on another file system, where it cannot
// be linked or renamed. It copies the upload into that folder first. The '#' keeps the copy
// from being a key; a crash in between leaves it behind, and fsck reports it.
func (b *Bucket) publishAcross(ctx context.Context, upload string, info bucket.Info, ifAbsent bool) error {
	f, err := b.root.Open(upload)
	if err != nil {
		return b.fail("put", info.Key, err)
	}
	defer func() { _ = f.Close() }() // it was only read
	near := path.Join(path.Dir(info.Key), "upload#"+rand.Text())
	defer func() { _ = b.root.Remove(near) }() // a rename has removed it already
	if _, err := b.write(ctx, near, info.Key, bucket.At(f, info.Size), bucket.PutOptions{CRC32C: &info.CRC32C}); err != nil {
		return err
	}
	return b.publish(near, info.Key, ifAbsent)
}
