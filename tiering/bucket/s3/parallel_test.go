package s3

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestPartsAreSentInParallel(t *testing.T) {
	const buffers = 4
	p := newProxy(t)
	opts := testOptions()
	opts.PutLimit, opts.Buffers = 128<<20, buffers
	b := p.openWith(t, opts)
	data := payload((buffers+1)*minPart + 1)
	body := func(n int) bucket.Body {
		return bucket.Again(int64(n), func() io.Reader { return bytes.NewReader(data[:n]) })
	}
	arrived, release := make(chan struct{}, 100), make(chan struct{})
	p.script(on(query("PUT", "partNumber"), -1, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if strings.HasSuffix(r.URL.Path, "/held") {
			arrived <- struct{}{}
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		return false
	}))
	done := make(chan error, 1)
	go func() {
		_, err := b.Put(t.Context(), "held", body(len(data)), bucket.PutOptions{Parallel: true})
		done <- err
	}()
	for range buffers {
		select {
		case <-arrived:
		case err := <-done:
			t.Fatalf("the put ended before %d parts were in flight: %v", buffers, err)
		}
	}

	// The held upload has every buffer, and another one does not wait for them.
	if _, err := b.Put(t.Context(), "other", body(minPart+1), bucket.PutOptions{Parallel: true}); err != nil {
		t.Error(err)
	}
	close(release)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	mustHold(t, b, "held", data)
	mustHold(t, b, "other", data[:minPart+1])
	if len(b.buffers) != buffers {
		t.Errorf("%d buffers were returned, want %d", len(b.buffers), buffers)
	}
}
