package etcdkv

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

const (
	// copySilence is how long a member waits to receive or to send the next bytes of a copy of the catalog.
	copySilence = 30 * time.Second
	// answerTimeout is how long a member waits for the answer to a request that it has sent whole. The receiver of a
	// copy syncs it first. etcd has no such limit, and sends nothing else to a member until its copy has ended.
	answerTimeout = 2 * time.Minute
)

// arrivingCopy replaces the server's limit on the time of a whole request with [copySilence].
type arrivingCopy struct {
	io.ReadCloser
	control *http.ResponseController
}

func (c arrivingCopy) Read(p []byte) (int, error) {
	_ = c.control.SetReadDeadline(time.Now().Add(copySilence)) // The read reports a closed connection.
	return c.ReadCloser.Read(p)
}

var errCopyStalled = errors.New("the member has stopped accepting the copy of the catalog")

// copySender ends the transfer of a copy on a connection that accepts no more bytes. [answerTimeout] does not
// cover that, and the kernel gives such a connection up only after a quarter of an hour.
type copySender struct{ next http.RoundTripper }

func (s copySender) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != rafthttp.RaftSnapshotPrefix {
		return s.next.RoundTrip(r)
	}
	// The response is read later. etcd ends the parent context after that.
	ctx, cancel := context.WithCancelCause(r.Context())
	stalled := time.AfterFunc(copySilence, func() { cancel(errCopyStalled) })
	defer stalled.Stop()
	r = r.WithContext(ctx)
	r.Body = leavingCopy{r.Body, stalled}
	return s.next.RoundTrip(r)
}

// leavingCopy restarts a timer whenever the transport has sent a part of the copy and asks for the next.
type leavingCopy struct {
	io.ReadCloser
	stalled *time.Timer
}

func (c leavingCopy) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	limit := copySilence
	if errors.Is(err, io.EOF) {
		limit = answerTimeout
	}
	if c.stalled.Stop() {
		c.stalled.Reset(limit)
	}
	return n, err
}
