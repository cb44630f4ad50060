package table

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	background "github.com/varve-io/varve/services/internal/base/job"
)

// This file makes keys expire in a table that no client uses.

// maintainEvery is how often the index takes in plain appends.
const maintainEvery = 10 * time.Second

// Maintain keeps the index of a shard current until the term ends, so that its timer deletes the expired
// keys. It reads nothing while the shard does not change, and so lets it hibernate.
func (s *Service) Maintain(shard Shard, c *Config) {
	l, ctx := s.leaderOf(shard, c), shard.Context()
	if l.maintained.Swap(true) {
		return
	}
	_ = background.Periodic{
		Name: background.Tables, Every: maintainEvery, Retry: background.Backoff{First: 2 * maintainEvery, Max: time.Hour}, Patience: 2 * time.Hour,
		Pass: func(ctx context.Context) error {
			select {
			case s.builds <- struct{}{}:
				defer func() { <-s.builds }()
			case <-ctx.Done():
				return nil
			}
			err := l.inspect(ctx, func() {})
			if err != nil && ctx.Err() == nil {
				s.metrics.failures.Inc()
			}
			if errors.Is(err, ErrFull) {
				return background.ErrDeferred
			}
			return err
		},
	}.Run(ctx) // No pass ends the job.
}

// NextExpiry returns when a shard next has a key to delete, or 0 for never.
func (s *Service) NextExpiry(ctx context.Context, shard Shard, c *Config) (at meta.Micros, err error) {
	l := s.leaderOf(shard, c)
	err = l.inspect(ctx, func() {
		if due := l.index.nextDeadline(); due != 0 && l.writer.fencedPause == 0 {
			now, _ := s.opts.Host.EarliestTime()
			at = max(now+meta.Micros(time.Duration(due-s.now()).Microseconds())+1, 1)
		}
	})
	if errors.Is(err, ErrFull) {
		return 0, nil
	}
	return at, err
}
