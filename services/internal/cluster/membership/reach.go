package membership

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// isolatedAfter is for how many checks, one a second, a registered broker must be without a
// connection before it is reported as unreachable. It is longer than a lease, so that a broker
// that has died is not mistaken for one that this broker is cut off from.
func (r *Registry) isolatedAfter() int { return int(r.opts.Lease/time.Second) + 2 }

// ReachesMajority reports whether this broker has a connection to a majority of the members.
// It counts itself if it is one of them.
func (r *Registry) ReachesMajority(members []meta.Member) bool {
	n := 0
	for _, m := range members {
		if m.Broker == r.opts.Self.ID || r.opts.Host.Reaches(m.Broker) {
			n++
		}
	}
	return n > len(members)/2
}

// watchReachability tells the host when this broker is cut off from other brokers that still
// reach the catalog. No lease expires in that case, so clients would otherwise wait forever.
func (r *Registry) watchReachability(ctx context.Context) error {
	var failures map[meta.BrokerID]int // consecutive checks without a connection
	check := func(ctx context.Context) error {
		before, unreachable := failures, map[meta.BrokerID]bool{}
		failures = map[meta.BrokerID]int{}
		for _, row := range r.All() {
			switch {
			case row.ID == r.opts.Self.ID:
			case !r.opts.Host.Reaches(row.ID):
				if failures[row.ID] = before[row.ID] + 1; failures[row.ID] >= r.isolatedAfter() {
					unreachable[row.ID] = true
				}
			case before[row.ID] > 0:
				r.opts.Host.Reconnected()
			}
		}
		if len(unreachable) > 1 { // A majority that excludes this broker has at least two members.
			r.opts.Host.Isolated(ctx, unreachable)
		}
		return nil
	}
	return job.Periodic{Name: job.BrokerList, Pass: check, Delay: time.Second, Every: time.Second}.Run(ctx)
}
