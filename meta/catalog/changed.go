package catalog

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Area is a part of the catalog that one can wait for.
type Area uint8

// The areas.
const (
	AreaBrokers      Area = iota + 1 // registrations
	AreaShards                       // assignments of every shard
	AreaStreams                      // streams of every namespace
	AreaNamespaces                   // namespaces and their settings
	AreaController                   // the election
	areaFeatures                     // finalized features
	areaPackRequests                 // requests for a round of the compactor
	areaDeadlines                    // streams that expire
	AreaJournal                      // changes that the journal lacks
	AreaUnconfirmed                  // the hold on expiry after a restore
	AreaDamage                       // notes of damage in the bucket
	AreaSnapshots                    // the rows of snapshots
	AreaVerified                     // the result of their verification
	AreaFeeds                        // the list of feeds
	AreaFeedBacklog                  // their hibernating sources that are behind
	AreaFitness                      // the verdict on which brokers are demoted
	AreaSetback                      // what is known about lost changes
)

func (a Area) prefix() string {
	return [...]string{
		"", dirBrokers, dirShards, dirStreams, dirNamespaces, keyController, dirFeatures, keyPackWanted, dirDeadlines,
		dirPending, keyUnconfirmed, dirDamage, dirSnapshots, keyVerified, dirFeeds, dirFeedBacklog, keyFitness, keySetback,
	}[a]
}

// Revision is the catalog's revision now. Read it before the rows that [Catalog.Changed]
// is to watch over, so that nothing falls between.
func (c *Catalog) Revision(ctx context.Context) (meta.Revision, error) {
	_, _, at, err := c.kv.Get(ctx, keyCluster)
	return at, err
}

// maxWatchLag is how far back [Catalog.Changed] starts a watch. etcd reads all writes since then, of every
// area, and applies none meanwhile. That can take longer than the brokers' leases.
const maxWatchLag = 256

// Changed waits until something in an area changes after a revision, and returns a
// revision up to which the caller, who now reads the area, has been told: pass it
// the next time. Revision 0 says that nothing was read yet: it returns at once. A gap (a compaction, a rewind, a dropped watch, many revisions) counts as a change,
// so that the wait never sleeps through one.
func (c *Catalog) Changed(ctx context.Context, a Area, after meta.Revision) (meta.Revision, error) {
	now, err := c.Revision(ctx)
	if err != nil {
		return after, err
	}
	if now < after || after == 0 || now-after > maxWatchLag {
		return now, nil
	}
	w := c.kv.Watch(ctx, a.prefix(), after+1)
	defer w.Close()
	select {
	case <-ctx.Done():
		return after, ctx.Err()
	case ch, ok := <-w.C():
		if ok {
			return ch.Revision, nil
		}
	}
	if ctx.Err() != nil {
		return after, ctx.Err()
	}
	if err := w.Err(); errors.Is(err, kvstore.ErrClosed) {
		return after, err
	}
	return now, nil
}
