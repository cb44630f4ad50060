package sdk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file has what workers and members of groups need when they start: a name, and their streams.

// streamPoll is how often a missing stream is asked for.
const streamPoll = 500 * time.Millisecond

// workerCount numbers the workers of all clients, so that their names differ.
var workerCount atomic.Uint64

var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // The process id alone is still of use.
	return strings.ToValidUTF8(fmt.Sprintf("%.100s:%d", host, os.Getpid()), "")
})

// awaitStream repeats a request for as long as its stream does not exist, and warns once.
func awaitStream(ctx context.Context, warn func(error), request func() error) error {
	for first := true; ; first = false {
		err := request()
		if !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrStreamDeleted) {
			return err
		}
		if first {
			warn(fmt.Errorf("%w; waiting for the stream", err))
		}
		if err := sleep(ctx, streamPoll); err != nil {
			return &Error{Op: "wait for a stream", Applied: AppliedNo, Err: err}
		}
	}
}
