package tiering

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

// needsMD5 reads a body as the S3 bucket does on a store that does not check CRC32C.
type needsMD5 struct {
	bucket.Bucket
	sending func() // called before the pass that is sent
}

func (b needsMD5) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if _, _, err := body.Maker().Measure(); err != nil {
		return bucket.Info{}, err
	}
	if _, err := io.Copy(io.Discard, body.Reader()); err != nil {
		return bucket.Info{}, err
	}
	b.sending()
	return b.Bucket.Put(ctx, key, body, o)
}

func TestSendingAfterAnMD5PassCountsAsProgress(t *testing.T) {
	w := newWorld(t)
	w.append(9)
	var progress atomic.Uint64
	s, err := New(Options{Bucket: needsMD5{w.b, func() { progress.Store(0) }}, Cluster: cluster})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if _, err := s.UploadSegment(Supervised(t.Context(), &progress), w.sealed()); err != nil {
		t.Fatal(err)
	}
	if got := progress.Load(); got < 9 {
		t.Errorf("progress advanced %d times while 9 batches were sent, want once for each", got)
	}
}
