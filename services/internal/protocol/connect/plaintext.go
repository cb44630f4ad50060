package connect

import (
	"net/http"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

var errPlaintext = meta.Errorf(meta.ErrUnauthenticated, "this server requires TLS: connect to https://HOST:PORT, and give the client the server's CA (--ca)")

// RefusePlaintext answers a request that arrived without TLS at a server that requires it. A
// client gets an error that it does not retry, in place of a connection that breaks.
func RefusePlaintext(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close")
	if r.Method != http.MethodPost {
		w.Header().Set(link.CauseHeader, varvev1.Cause_CAUSE_TLS_REQUIRED.String())
		http.Error(w, errPlaintext.Error(), http.StatusBadRequest)
		return
	}
	_ = connect.NewErrorWriter(codecs()...).Write(w, r, wire(errPlaintext)) // A failure means that the client has gone.
}
