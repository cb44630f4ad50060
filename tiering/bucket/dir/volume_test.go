package dir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestPublishAcrossLeavesOnlyTheObject(t *testing.T) {
	root := t.TempDir()
	b, err := OpenPath(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Close() }()
	upload := b.session + "/test"
	info, err := b.write(t.Context(), upload, "volume/key", bucket.Bytes([]byte("data")), bucket.PutOptions{})
	if err := errors.Join(err, os.Mkdir(filepath.Join(root, "volume"), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []error{nil, bucket.ErrExists} {
		if err := b.publishAcross(t.Context(), upload, info, true); !errors.Is(err, want) {
			t.Errorf("publishAcross: got %v, want %v", err, want)
		}
	}
	if data, _, err := b.Load(t.Context(), info.Key, 100); err != nil || string(data) != "data" {
		t.Errorf("object = %q, %v, want %q", data, err, "data")
	}
	if files, err := os.ReadDir(filepath.Join(root, "volume")); err != nil || len(files) != 1 {
		t.Errorf("files = %v, %v, want the object alone", files, err)
	}
}

func TestOpenReadOnlyChangesNothing(t *testing.T) {
	root := t.TempDir()
	if _, err := OpenReadOnly(filepath.Join(root, "missing")); !errors.Is(err, bucket.ErrNotExist) {
		t.Errorf("missing directory: got %v, want ErrNotExist", err)
	}
	b, err := OpenReadOnly(root)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Put(t.Context(), "key", bucket.Bytes(nil), bucket.PutOptions{}); !errors.Is(err, bucket.ErrDenied) {
		t.Errorf("put: got %v, want ErrDenied", err)
	}
	if files, err := os.ReadDir(root); errors.Join(err, b.Close()) != nil || len(files) != 0 {
		t.Errorf("files = %v, %v, want none", files, err)
	}
}
