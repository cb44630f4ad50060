package owner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	heartbeatEvery = 5 * time.Minute
	// aliveFor allows for one heartbeat that failed, and for clocks that differ by a minute.
	aliveFor = 2*heartbeatEvery + time.Minute
	// heartbeatTimeout bounds a write, and stopTimeout how long the bucket can delay a broker's shutdown.
	heartbeatTimeout = 30 * time.Second
	stopTimeout      = time.Second
)

// Heartbeat shows that a broker runs, whenever enabled reports true, until the context ends. Failures
// are not logged, because they only cost a restore its warning.
func Heartbeat(ctx context.Context, b bucket.Bucket, broker string, enabled func() bool) {
	key := fmt.Sprintf("%s%x%s", Folder, broker, alive)
	var next time.Duration
	_ = job.Periodic{
		Name: job.Heartbeat, Next: func() time.Duration { return next }, Quiet: true,
		Pass: func(ctx context.Context) error {
			next = 5 * time.Second
			if !enabled() {
				return nil
			}
			next = heartbeatEvery
			ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
			defer cancel()
			_, err := b.Put(ctx, key, bucket.Bytes(time.Now().UTC().AppendFormat(nil, time.RFC3339)), bucket.PutOptions{})
			return err
		},
	}.Run(ctx) // No pass ends the job.
	if enabled() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		_ = b.Delete(ctx, []string{key})
	}
}

// LastAlive returns the time of the newest heartbeat, or the zero time if no broker seems to run.
func LastAlive(ctx context.Context, b bucket.Bucket) (last time.Time, _ error) {
	for info, err := range b.List(ctx, Folder, "") {
		var data []byte
		if err == nil && strings.HasSuffix(info.Key, alive) {
			data, _, err = b.Load(ctx, info.Key, 1<<20)
		}
		if err != nil && !errors.Is(err, bucket.ErrNotExist) && !errors.Is(err, meta.ErrCorrupt) {
			return time.Time{}, err
		}
		if at, err := time.Parse(time.RFC3339, string(data)); err == nil && at.After(last) && time.Since(at) < aliveFor {
			last = at
		}
	}
	return last, nil
}
