package owner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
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
			if err != nil {
				next = heartbeatTimeout
			}
			return err
		},
	}.Run(ctx) // No pass ends the job.
	if enabled() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		_ = b.Delete(ctx, []string{key})
	}
}

// Running describes the brokers that have a heartbeat, and so have not shut down.
type Running struct {
	Brokers int
	Last    time.Time // the newest heartbeat, or zero if none can be read
}

// SeemsAlive reports whether a heartbeat is recent. A broker with an older one has failed, or runs without the bucket.
func (r Running) SeemsAlive() bool { return !r.Last.IsZero() && time.Since(r.Last) < aliveFor }

// ReadRunning reads the heartbeats.
func ReadRunning(ctx context.Context, b bucket.Bucket) (r Running, _ error) {
	beats, err := readHeartbeats(ctx, b)
	for _, at := range beats {
		r.Brokers++
		if at.After(r.Last) {
			r.Last = at
		}
	}
	return r, err
}

// ForgetFailed removes the heartbeats that are not recent. A cluster calls it when it stops as a whole, so that a
// broker that was lost long ago does not make a restore ask.
func ForgetFailed(ctx context.Context, b bucket.Bucket) error {
	beats, err := readHeartbeats(ctx, b)
	maps.DeleteFunc(beats, func(_ string, at time.Time) bool { return time.Since(at) < aliveFor })
	if err != nil || len(beats) == 0 {
		return err
	}
	return b.Delete(ctx, slices.Sorted(maps.Keys(beats)))
}

// readHeartbeats returns the time in each heartbeat by its key. That of a damaged one is zero.
func readHeartbeats(ctx context.Context, b bucket.Bucket) (map[string]time.Time, error) {
	beats := map[string]time.Time{}
	for info, err := range b.List(ctx, Folder, "") {
		if err != nil {
			return nil, err
		}
		if !strings.HasSuffix(info.Key, alive) {
			continue
		}
		data, _, err := b.Load(ctx, info.Key, maxNoteSize)
		if errors.Is(err, bucket.ErrNotExist) {
			continue
		}
		if err != nil && !errors.Is(err, meta.ErrCorrupt) {
			return nil, err
		}
		beats[info.Key], _ = time.Parse(time.RFC3339, string(data))
	}
	return beats, nil
}
