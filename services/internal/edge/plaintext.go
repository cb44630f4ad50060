package edge

import (
	"net/http"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
)

// RefusePlaintext answers a request that arrived without TLS at a server that requires it. A
// client gets an error that it does not retry, in place of a connection that breaks.
func RefusePlaintext(w http.ResponseWriter, r *http.Request) {
	err := meta.Errorf(meta.ErrUnauthenticated, "this server requires TLS: connect to https://HOST:PORT, and give the client the server's CA (--ca)")
	w.Header().Set("Connection", "close")
	if r.Method != http.MethodPost {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_ = connect.NewErrorWriter(codecs()...).Write(w, r, wire(err)) // A failure means that the client has gone.
}
