package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/scrub"
	"github.com/varve-io/varve/tiering"
)

func newJournal(b *Broker) *journal.Writer {
	o := &b.opts
	return journal.New(journal.Options{
		Catalog: o.Catalog, Store: o.Store, Elected: compactorHost{b}.elected, Replicas: o.Cluster.Copies,
		Interval: o.Purge, Logger: o.Logger, Metrics: b.events.metrics,
	})
}

// Journal returns the part of the broker that writes settings to the bucket.
func (c *components) Journal() *journal.Writer { return c.journal }

func newScrubber(b *Broker) *scrub.Scrubber {
	o := &b.opts
	return scrub.New(scrub.Options{
		Catalog: o.Catalog, Store: o.Store, Snapshots: b.snapshots, Elected: compactorHost{b}.elected, MendShard: b.archiver.Mend,
		Interval: o.Purge, Scratch: o.Scratch, Logger: o.Logger, Metrics: b.events.metrics,
		Leader: func(row catalog.ShardRow) (self, other bool) {
			_, running := b.registry.Find(row.Leader.Broker)
			self = row.Leader.Broker == b.self.Broker
			return self, running && !self
		},
	})
}

// heldClock is the clock by which records and streams expire. It gives no time while the settings of a
// restored or recovered cluster wait for an operator's confirmation.
type heldClock struct {
	*clock.Guard
	held      atomic.Bool
	recovered atomic.Bool // The catalog was once recovered from one member.
}

// noteRecovered holds the clock until the catalog has been read.
func (c *heldClock) noteRecovered() {
	c.recovered.Store(true)
	c.held.Store(true)
}

var errUnconfirmed = errors.New("expiry is suspended until `varve cluster confirm-settings` is run")

func (c *heldClock) Ages() (clock.Ages, error) {
	if c.held.Load() {
		return clock.Ages{}, errUnconfirmed
	}
	return c.Guard.Ages()
}

func (c *heldClock) TimeForAge(age time.Duration) (meta.Micros, error) {
	if c.held.Load() {
		return 0, errUnconfirmed
	}
	return c.Guard.TimeForAge(age)
}

func (c *heldClock) VerifiedTime() (meta.Micros, error) {
	if c.held.Load() {
		return 0, errUnconfirmed
	}
	return c.Guard.VerifiedTime()
}

// followHold keeps the clock's hold up to date. Only a restored or recovered cluster can have one.
func (b *Broker) followHold(ctx context.Context) error {
	if b.opts.Store.Ownership().Generation() <= 1 && !b.expiryClock.recovered.Load() {
		return nil
	}
	return job.Periodic{
		Name: job.Recovery, Pass: b.readHold, Delay: job.UntilWoken, Retry: job.Constant(time.Second),
		Await: job.Changes(b.opts.Catalog.Changed, catalog.AreaUnconfirmed),
	}.Run(ctx)
}

func (b *Broker) readHold(ctx context.Context) error {
	why, err := b.opts.Catalog.Restore().Unconfirmed(ctx)
	if err != nil {
		return err
	}
	wasHeld := b.expiryClock.held.Swap(why != "")
	if wasHeld && why == "" {
		b.archiver.ExpireAll()
		b.housekeeper.Wake()
		job.Notify(b.retentionDue)
	}
	return nil
}

// Store returns the cluster's bucket.
func (b *Broker) Store() *tiering.Store { return b.opts.Store }
