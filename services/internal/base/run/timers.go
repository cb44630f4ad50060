package run

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	// DefaultLease is the default of --catalog-lease.
	DefaultLease    = 4 * time.Second
	defaultElection = time.Second
	// leaseMargin covers one renewal interval before an election, and one after it.
	leaseMargin = 2 * time.Second
)

func (c *Catalog) bindTimers(flags *pflag.FlagSet) {
	flags.DurationVar(&c.Heartbeat, "catalog-heartbeat", 100*time.Millisecond, "time between heartbeats of the catalog's leader, 10ms to 2s; use the same value on every broker")
	flags.DurationVar(&c.Election, "catalog-election-timeout", defaultElection, "time without a heartbeat after which the catalog elects a new leader, from 5 heartbeats to 10s; use the same value on every broker")
	flags.DurationVar(&c.Lease, "catalog-lease", DefaultLease, "time after which a silent broker counts as down and its shards get new leaders, from two election timeouts plus 2s to 1m; use the same value on every broker")
}

func (c *Catalog) validateTimers() error {
	for _, t := range []struct {
		flag                     string
		value, least, most, step time.Duration
	}{
		{"catalog-heartbeat", c.Heartbeat, 10 * time.Millisecond, 2 * time.Second, time.Millisecond},
		{"catalog-election-timeout", c.Election, 50 * time.Millisecond, 10 * time.Second, time.Millisecond},
		{"catalog-lease", c.Lease, 3 * time.Second, time.Minute, time.Second},
	} {
		if t.value < t.least || t.value > t.most || t.value%t.step != 0 {
			return fmt.Errorf("--%s is %v: it must be %s to %s, in steps of %v", t.flag, t.value, unit.Duration(t.least), unit.Duration(t.most), t.step)
		}
	}
	if least := 5 * c.Heartbeat; c.Election < least {
		return fmt.Errorf("--catalog-election-timeout is %v: with --catalog-heartbeat %v it must be at least %v, which is 5 heartbeats", c.Election, c.Heartbeat, least)
	}
	// A member waits for a random time of up to two timeouts before it begins an election.
	least := (2*c.Election + leaseMargin + time.Second - 1).Truncate(time.Second)
	const tooShort = "--%s is %v: with --catalog-election-timeout %v it must be at least %v, to outlast an election"
	if c.Lease < least {
		return fmt.Errorf(tooShort, "catalog-lease", c.Lease, c.Election, least)
	}
	if c.Wait < least && c.Election > defaultElection { // Earlier releases accept any wait with the default.
		return fmt.Errorf(tooShort, "catalog-wait", c.Wait, c.Election, least)
	}
	return nil
}
