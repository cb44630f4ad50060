package witness

import (
	"context"
	"fmt"
	"io"
	"iter"
	"path/filepath"

	"github.com/varve-io/varve/tiering/bucket"
)

// Reader is a [tiering.Source] that can also remove.
type Reader interface {
	// List yields the objects whose keys begin with prefix, ordered as [bucket.Bucket] does;
	// only Key and Size are set. A pair with an error is the last.
	List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error]
	// Read copies a whole object. One that is not there is a [bucket.ErrNotExist].
	Read(ctx context.Context, key string, to io.Writer) error
	// Remove removes objects; those that are gone already are no error.
	Remove(ctx context.Context, keys []string) error
}

// Open finds a bucket by its URL, as the server's --objects names it. What the URL
// leaves out is found exactly as the server finds it.
func Open(rawURL string) (Reader, error) {
	l, err := bucket.ParseLocation(rawURL)
	if err != nil {
		return nil, err
	}
	if l.Scheme == "dir" {
		root, err := filepath.EvalSymlinks(l.Path) // a walk does not follow a link at its root
		if err != nil {
			return nil, fmt.Errorf("bucket %s: %w; check the path, and that its volume is mounted", l, err)
		}
		return directory(root), nil
	}
	return openS3(l)
}

func missing(key string) error { return fmt.Errorf("object %s: %w", key, bucket.ErrNotExist) }
