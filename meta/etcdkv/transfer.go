package etcdkv

import (
	"io"
	"net/http"
	"time"
)

const (
	// copySilence is how long a member waits for the next bytes of a copy of the catalog.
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
