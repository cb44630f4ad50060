package etcdkv

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"go.etcd.io/etcd/client/pkg/v3/types"
)

// removalFilter passes on a 403 or 410 only if a member of the same catalog says that the caller was removed.
// etcd takes every such status for a removal, and stops. But a proxy or a firewall can send one too, and so does
// a new member that gets a message for its predecessor at the same address.
type removalFilter struct {
	next    http.RoundTripper
	cluster types.ID
}

// maxRefusal is how much of a refusal's body is read.
const maxRefusal = 200

func (f removalFilter) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := f.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusForbidden && response.StatusCode != http.StatusGone {
		return response, nil
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, maxRefusal))
	_ = response.Body.Close() // It was only read.
	if err != nil {
		return nil, err
	}
	if response.Header.Get("X-Etcd-Cluster-ID") != f.cluster.String() {
		return nil, fmt.Errorf("%s answers %s, and is not a member of this catalog: check for a proxy or a firewall", r.URL.Host, response.Status)
	}
	if !bytes.Contains(text, []byte("removed member")) {
		return nil, fmt.Errorf("%s answers %s: %q", r.URL.Host, response.Status, text)
	}
	response.Body = io.NopCloser(bytes.NewReader(text))
	return response, nil
}
