package backend

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// A restore makes this check twice for each write. The test counts HTTP requests, of which one call can make several.
func TestTheCheckForATakeBackIsOneRequest(t *testing.T) {
	var requests atomic.Int64
	emptyStore := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "<Error><Code>NoSuchKey</Code></Error>")
	}))
	defer emptyStore.Close()
	url := "s3://test/prefix?region=us-east-1&endpoint=" + emptyStore.URL
	objects, err := s3.Open(t.Context(), url, s3.Options{AccessKey: "key", SecretKey: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = objects.Close() }()
	requests.Store(0)

	if err := (owner.Notes{Bucket: objects, Generation: 2}).Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := requests.Load(); got != 1 {
		t.Errorf("the check made %d requests, want 1", got)
	}
}

func TestATakeBackStopsWritesAlsoIfItsNoteIsUnreadable(t *testing.T) {
	for _, loadErr := range []error{nil, bucket.ErrCorrupt, bucket.ErrTooLarge, bucket.ErrUnavailable} {
		objects := fault.New(mem.New("test"))
		b := newBucket(objects, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
		cluster := catalog.Cluster{ID: meta.ClusterID{2}, Generation: 2}
		if err := b.Guard(t.Context(), cluster); err != nil {
			t.Fatal(err)
		}
		b.Admit()
		note := fmt.Sprintf("%s%016x-%s.blocked", owner.Folder, cluster.Generation, cluster.ID)
		if _, err := objects.Put(t.Context(), note, bucket.Bytes([]byte("blocked\n")), bucket.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		objects.Inject(fault.Fault{Op: fault.Load, Times: -1, Before: loadErr})

		_, err := b.gate.Put(t.Context(), "manifests/a", bucket.Bytes(nil), bucket.PutOptions{})
		if !errors.Is(err, meta.ErrForeign) {
			t.Errorf("when loading the note returns %v, a write returns %v, want %v", loadErr, err, meta.ErrForeign)
		}
	}
}
