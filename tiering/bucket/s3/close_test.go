//go:build minio

package s3

import (
	"net/http"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestCloseClosesIdleConnections(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	clients := make(chan string, 2)
	p.script(on(method("PUT"), 2, func(w http.ResponseWriter, r *http.Request, forward http.Handler) bool {
		clients <- r.RemoteAddr
		return reply("")(w, r, forward)
	}))
	for range 2 {
		if _, err := b.Put(t.Context(), "x", bucket.Bytes(nil), bucket.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if first := <-clients; first == <-clients {
		t.Errorf("the connection from %s was used again after Close", first)
	}
}
