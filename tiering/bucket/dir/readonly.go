package dir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// OpenReadOnly opens an existing directory as a bucket that refuses all changes. It creates
// nothing, so the directory may be on a read-only volume. The error is a [bucket.ErrNotExist]
// if the directory is missing.
func OpenReadOnly(path string) (bucket.Bucket, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("find the directory %q: %w", path, err)
	}
	b := &Bucket{loc: bucket.Location{Scheme: "dir", Path: abs}}
	if b.root, err = os.OpenRoot(abs); errors.Is(err, fs.ErrNotExist) {
		return nil, meta.Errorf(bucket.ErrNotExist, "bucket %s: the directory does not exist: check the path, and that its volume is mounted", b.Location())
	} else if err != nil {
		return nil, b.fail("open", "", err)
	}
	if b.self, err = b.root.Stat("."); err != nil {
		return nil, errors.Join(b.fail("open", "", err), b.root.Close())
	}
	return readOnly{b}, nil
}

type readOnly struct{ *Bucket }

func (r readOnly) refuse(op, key string) error {
	return r.failf(op, key, bucket.ErrDenied, "the bucket was opened for reading only")
}

func (r readOnly) Put(_ context.Context, key string, _ bucket.Body, _ bucket.PutOptions) (bucket.Info, error) {
	return bucket.Info{}, r.refuse("put", key)
}

func (r readOnly) Delete(context.Context, []string) error { return r.refuse("delete", "") }

func (r readOnly) Tidy(context.Context, time.Duration) (int, error) { return 0, r.refuse("tidy", "") }

func (r readOnly) Close() error { return r.root.Close() }
