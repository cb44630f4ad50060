package owner

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/bucket"
)

// Folder holds the package's objects.
const Folder = "owners/"

// The suffixes of the keys.
const (
	alive     = ".alive"
	pending   = ".pending"
	blocked   = ".blocked"
	withdrawn = ".withdrawn"
)

// maxNoteSize is far above the size of any note, in bytes.
const maxNoteSize = 1 << 10

// Recorded reports whether a cluster of a format level writes to [Folder].
func Recorded(level uint16) bool { return level >= catalog.KnownFeatures()[catalog.FeatureHistory] }

// Notes are the objects that describe the claim of one restored cluster. Only their keys have a meaning.
type Notes struct {
	Bucket     bucket.Bucket
	Generation uint32
	Cluster    meta.ClusterID
}

// Begin records that the cluster has not served. A restore calls it before it claims the bucket.
func (n Notes) Begin(ctx context.Context) error { return n.put(ctx, pending) }

// Pending reports whether a restore has begun the cluster, and no broker has started in it.
func (n Notes) Pending(ctx context.Context) (bool, error) { return n.has(ctx, pending) }

// Check returns a [meta.ErrForeign] if the claim is being taken back, or has been.
func (n Notes) Check(ctx context.Context) error {
	// A restore checks before and after each write. To prove that a key is absent from S3 takes Load one
	// request and Head two, because the response to a HEAD does not say whether the key or the bucket is missing.
	if _, _, err := n.Bucket.Load(ctx, n.key(blocked), maxNoteSize); errors.Is(err, bucket.ErrNotExist) {
		return nil
	}
	if found, err := n.has(ctx, blocked); !found {
		return err
	}
	return meta.Errorf(meta.ErrForeign, "the restore of cluster %s was undone, because the previous owner took bucket %s back: erase this cluster's data directories. "+
		"For a drill, restore with --into", n.Cluster, n.Bucket.Location())
}

// Serve makes the claim final. The cluster must not serve before it has succeeded.
func (n Notes) Serve(ctx context.Context) error {
	if err := n.Check(ctx); err != nil {
		return err
	}
	if err := n.remove(ctx, pending); err != nil {
		return err
	}
	return n.Check(ctx)
}

func (n Notes) key(suffix string) string {
	return fmt.Sprintf("%s%016x-%s%s", Folder, n.Generation, n.Cluster, suffix)
}

func (n Notes) put(ctx context.Context, suffix string) error {
	_, err := n.Bucket.Put(ctx, n.key(suffix), bucket.Bytes([]byte(suffix[1:]+"\n")), bucket.PutOptions{})
	return err
}

func (n Notes) remove(ctx context.Context, suffix string) error {
	return n.Bucket.Delete(ctx, []string{n.key(suffix)})
}

func (n Notes) has(ctx context.Context, suffix string) (bool, error) {
	_, err := n.Bucket.Head(ctx, n.key(suffix))
	if errors.Is(err, bucket.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// LastWithdrawn returns the highest generation that was taken back, or 0. No later restore uses it again.
func LastWithdrawn(ctx context.Context, b bucket.Bucket) (generation uint32, _ error) {
	for info, err := range b.List(ctx, Folder, "") {
		if err != nil {
			return 0, err
		}
		if strings.HasSuffix(info.Key, withdrawn) {
			generation = max(generation, generationOf(info.Key))
		}
	}
	return generation, nil
}

// generationOf returns the generation that a key names, or 0.
func generationOf(key string) uint32 {
	folder, name, _ := strings.Cut(key, "/")
	ofShard := folder == "manifests" || folder == "streams"
	if ofShard {
		name = path.Base(key)
	}
	if strings.IndexAny(name, "-/") != 16 {
		return 0
	}
	n, _ := strconv.ParseUint(name[:16], 16, 64) // It is 0 for other text.
	if ofShard {
		return meta.Lineage(n).Generation()
	}
	return uint32(n)
}
