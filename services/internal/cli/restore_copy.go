package cli

import (
	"context"
	"crypto/rand"
	"io"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// nobody is the id of a cluster that only reads.
func nobody() (id meta.ClusterID) {
	rand.Read(id[:]) // never fails
	return id
}

// copy copies what is to be restored, and says what of the old bucket is not.
func (r *restoring) copy(ctx context.Context, to *tiering.Store, out io.Writer) error {
	found, err := r.find(ctx, r.source, 1)
	if err != nil {
		return err
	}
	total := int64(0)
	for i := range found.past.Shards {
		total += int64(found.past.Shards[i].Bytes)
	}
	var done atomic.Int64
	bar := newProgress(r.errs, "bytes", total)
	defer bar.end()
	if !r.json {
		found.behind(out)
	}
	return r.source.Copy(ctx, to, tiering.Copying{Past: found.past, Snapshot: found.snap, Copied: func(n int64) { bar.at(min(done.Add(n), total)) }})
}
