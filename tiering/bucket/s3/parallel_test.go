//go:build minio

package s3

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestPartsAreSentInParallel(t *testing.T) {
	const buffers = 4
	p := newProxy(t)
	opts := testOptions()
	opts.PutLimit, opts.Buffers = 2*minPart, buffers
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

	// The held upload has every buffer. Others do not wait for them, below or above PutLimit.
	others := map[string]int{"small": minPart + 1, "large": 2*minPart + 1}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for key, size := range others {
		if _, err := b.Put(ctx, key, body(size), bucket.PutOptions{Parallel: true}); err != nil {
			t.Fatal(err)
		}
		mustHold(t, b, key, data[:size])
	}
	close(release)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	mustHold(t, b, "held", data)
	if len(b.buffers) != buffers {
		t.Errorf("%d buffers were returned, want %d", len(b.buffers), buffers)
	}
}
