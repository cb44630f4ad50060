package tiering

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"testing"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/tiering/bucket"
)

// objects are the bytes of a prefix, and a client of their own.
type objects map[string][]byte

func (o objects) List(_ context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for _, key := range slices.Sorted(maps.Keys(o)) {
			if within(key, prefix) && !yield(bucket.Info{Key: key, Size: int64(len(o[key]))}, nil) {
				return
			}
		}
	}
}

func (o objects) Read(_ context.Context, key string, to io.Writer) error {
	b, ok := o[key]
	if !ok {
		return bucket.ErrNotExist
	}
	_, err := to.Write(b)
	return err
}

// audit is what [Fsck] says of a whole prefix.
type audit struct {
	faults  []string
	loose   []string // no manifest in use names them
	deleted int      // slices of deleted streams
}

func newAudit(t *testing.T, o objects) *audit {
	t.Helper()
	r, err := Fsck(t.Context(), o, FsckOptions{})
	if err != nil {
		t.Fatal(err)
	}
	a := &audit{loose: r.Loose, deleted: r.DeletedSlices}
	for _, f := range r.Findings {
		if f.Fault == FaultOrphan || f.Fault == FaultDeleted {
			a.loose = append(a.loose, f.Key)
			continue
		}
		a.faults = append(a.faults, fmt.Sprint(f))
	}
	return a
}

// downloadAll reads all of a prefix with a client that is not ours.
func downloadAll(ctx context.Context, c *miniogo.Client, name, prefix string) (objects, error) {
	out := make(objects)
	for o := range c.ListObjects(ctx, name, miniogo.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		r, err := c.GetObject(ctx, name, o.Key, miniogo.GetObjectOptions{})
		if err != nil {
			return nil, err
		}
		b, err := io.ReadAll(r)
		r.Close()
		if miniogo.ToErrorResponse(err).Code == miniogo.NoSuchKey {
			continue // swept since it was listed
		}
		if err != nil || int64(len(b)) != o.Size {
			return nil, fmt.Errorf("%s: %d of %d bytes: %w", o.Key, len(b), o.Size, err)
		}
		out[o.Key[len(prefix):]] = b
	}
	return out, nil
}

// objects reads the whole bucket.
func (w *world) objects() objects {
	w.t.Helper()
	out := make(objects)
	for _, key := range w.keys("") {
		b, _, err := w.b.Load(w.t.Context(), key, 1<<30)
		if err != nil {
			w.t.Fatal(err)
		}
		out[key] = b
	}
	return out
}

func (w *world) audit() *audit { return newAudit(w.t, w.objects()) }
