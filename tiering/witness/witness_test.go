//go:build minio

package witness

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// What the service's clients wrote is what the witness sees, on both kinds of store.
func TestWitnessSeesWhatWasPut(t *testing.T) {
	ctx := t.Context()
	m, err := minio.Start(ctx, minio.Options{Dir: filepath.Join(t.TempDir(), "minio")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Kill)
	if err := m.MakeBucket(ctx, "varve"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", m.AccessKey())
	t.Setenv("AWS_SECRET_ACCESS_KEY", m.SecretKey())
	for _, url := range []string{m.URL("varve", "some/prefix"), "dir://" + filepath.Join(t.TempDir(), "objects")} {
		var own bucket.Bucket
		if url[0] == 'd' {
			own, err = dir.Open(ctx, url)
		} else {
			own, err = s3.Open(ctx, url, s3.Options{})
		}
		if err != nil {
			t.Fatal(err)
		}
		keys := []string{"a.b/1", "a/b/1", "a/b/2", "ab/3"}
		for _, key := range keys {
			if _, err := own.Put(ctx, key, bucket.Bytes([]byte(key)), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		w, err := Open(url)
		if err != nil {
			t.Fatal(err)
		}
		listed := func(prefix string) (got []string) {
			for info, err := range w.List(ctx, prefix) {
				if err != nil || info.Size != int64(len(info.Key)) {
					t.Fatal(info, err)
				}
				got = append(got, info.Key)
			}
			return got
		}
		if got := listed(""); !slices.Equal(got, keys) {
			t.Errorf("%s: %q", url, got)
		}
		if got := listed("a/b/"); !slices.Equal(got, keys[1:3]) {
			t.Errorf("%s: %q", url, got)
		}
		var b bytes.Buffer
		if err := w.Read(ctx, keys[0], &b); err != nil || b.String() != keys[0] {
			t.Errorf("%s: %q, %v", url, &b, err)
		}
		if err := w.Remove(ctx, []string{keys[0], "never/there"}); err != nil {
			t.Errorf("%s: %v", url, err)
		}
		if err := w.Read(ctx, keys[0], &b); !errors.Is(err, bucket.ErrNotExist) {
			t.Errorf("%s: removed: %v", url, err)
		}
		if err := own.Close(); err != nil {
			t.Error(err)
		}
	}
}
