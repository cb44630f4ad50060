package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// oldBrokerBoots restores the cluster from its bucket on the same addresses, and then starts
// the last broker with its data directory from before the restore. That broker must not
// serve, and the others must go on as if it were down.
func (s *Stage) oldBrokerBoots(ctx context.Context) (h check.History, _ int, err error) {
	c, err := cluster.Dial(s.Servers)
	if err != nil {
		return h, 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if _, err := c.CreateNamespace(ctx, namespace, nil, ""); err != nil && !errors.Is(err, sdk.ErrExists) {
		return h, 0, err
	}
	notes := &cluster.Notes{Begin: time.Now()}
	p, err := newProbe(ctx, c, notes, "old-broker", nil)
	if err != nil {
		return h, 0, err
	}
	last := len(s.Brokers) - 1
	old, data := s.Brokers[last], s.Data(last)
	write := func() error { return p.append(ctx, sdk.AckArchive, 0) }
	swap := func(away, back string) func() error {
		return func() error {
			old.Kill()
			defer old.Start()
			return errors.Join(os.Rename(data, data+away), os.Rename(data+back, data))
		}
	}
	beside := func() error {
		for end := time.Now().Add(5 * s.beat); time.Now().Before(end); {
			if err := write(); err != nil {
				return fmt.Errorf("beside the old broker: %w", err)
			}
			look, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			serves := old.Serving(look) == nil
			cancel()
			if serves {
				return errors.New("a broker of the lost cluster serves beside the restored one")
			}
		}
		return nil
	}
	healthy := func() error { return errors.Join(s.Serving(ctx), awaitHealthy(ctx, c)) }
	for _, step := range []func() error{
		write, func() error { return s.restore(ctx) }, write, healthy,
		swap(".restored", ".lost"), beside,
		swap(".lost", ".restored"), write, healthy,
	} {
		if err := step(); err != nil {
			return notes.All(), 0, err
		}
	}
	h = notes.All()
	h.Reads, err = cluster.ReadAll(ctx, c, p.log.Stream)
	return h, 0, err
}

// restore kills all brokers, renames their data directories to end in ".lost", and makes a new cluster from the bucket.
func (s *Stage) restore(ctx context.Context) error {
	s.Kill()
	for i := range s.Brokers {
		if err := os.Rename(s.Data(i), s.Data(i)+".lost"); err != nil {
			return err
		}
	}
	_, err := s.Restore(ctx)
	return err
}

// varve runs a command with the brokers' binary and environment.
func (s *Stage) varve(ctx context.Context, args ...string) error {
	_, _, err := s.Brokers[0].Command(ctx, args...)
	return err
}
