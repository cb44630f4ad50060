package connect

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// forwarderWith returns a forwarder that opens no link, and makes its Connect calls with a transport of the test.
func forwarderWith(transport connect.HTTPClient, hop api.Hop) *forwarder {
	peers := NewPeers(nil)
	peers.dialer.Close()
	f := peers.forwarder(peer.Call, hop)
	f.client = transport
	return f
}

// brokenTransport fails every request with its error.
type brokenTransport struct{ err error }

func (b brokenTransport) Do(*http.Request) (*http.Response, error) { return nil, b.err }

func TestABrokenConnectionToTheLeaderIsAnOutage(t *testing.T) {
	for _, c := range []struct {
		cause error
		class api.Class
		code  connect.Code
	}{
		{&net.OpError{Op: "write", Err: syscall.EPIPE}, api.ClassUnavailable, connect.CodeUnavailable},
		{&net.OpError{Op: "read", Err: syscall.ECONNRESET}, api.ClassUnavailable, connect.CodeUnavailable},
		{io.ErrUnexpectedEOF, api.ClassUnavailable, connect.CodeUnavailable},
		{errors.New("stream error: stream ID 1; CANCEL; received from peer"), api.ClassUnavailable, connect.CodeUnavailable},
		{errors.New("stream error: stream ID 1; INTERNAL_ERROR; received from peer"), api.ClassUnavailable, connect.CodeUnavailable},
		{context.Canceled, api.ClassCanceled, connect.CodeCanceled},
		{context.DeadlineExceeded, api.ClassTimeout, connect.CodeDeadlineExceeded},
	} {
		f := forwarderWith(brokenTransport{c.cause}, api.Hop{})
		_, err := f.Append(t.Context(), recordapi.AppendRequest{Stream: api.StreamRef{Name: "logs/app"}})
		if got := api.Classify(err); got.Class != c.class || !got.Retryable || !got.MayHaveApplied {
			t.Errorf("after %q: got %+v, want class %d, retryable, with an unknown outcome", c.cause, got, c.class)
		}
		if got := connect.CodeOf(wire(err)); got != c.code {
			t.Errorf("after %q: the client gets the code %v, want %v", c.cause, got, c.code)
		}
	}
}
