package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
)

// compareTimeout bounds the comparison with the bucket while the broker runs.
const compareTimeout = 10 * time.Second

// compareWithCatalog makes sure that the catalog is not older than the log, before any replica is used.
func (b *Broker) compareWithCatalog(ctx context.Context, found *replay, assigned []catalog.ShardRow) (recovered meta.Revision, _ error) {
	log := outdated.Log{Self: b.self, Replicas: make(map[meta.ShardID]outdated.Position, len(found.shards)), Assigned: assigned}
	for _, r := range found.shards {
		log.Replicas[r.id] = outdated.Position{Lineage: r.state.Lineage(), Epoch: r.state.Promise()}
	}
	return outdated.CheckLog(ctx, outdated.Options{Catalog: b.opts.Catalog, Store: b.opts.Store, Logger: b.opts.Logger}, log)
}

// rewindCheck notices an external etcd that is restored while the broker runs. It belongs to the catalog's watch.
type rewindCheck struct {
	b    *Broker
	head meta.Revision // The journal's head at the last full read. A restore may raise the revision, but not this.
}

// afterFullRead compares the catalog with the bucket if it has gone back. A proof is stored in the catalog, and so
// stops all brokers. If the comparison fails, it returns an error, because only a start waits for its success.
func (r *rewindCheck) afterFullRead(ctx context.Context, rewound bool) error {
	o := &r.b.opts
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	if head, _, err := o.Catalog.Journal().Head(ctx); err == nil {
		rewound = rewound || head.Revision < r.head
		r.head = head.Revision
	}
	if !rewound || o.Twins.TrustRewound {
		return nil
	}
	err := outdated.CheckBucket(ctx, o.Catalog, o.Store.Bucket(), o.Store.Ownership().Generation())
	if err == nil || errors.Is(err, outdated.ErrCatalog) {
		return nil
	}
	return fmt.Errorf("the catalog has gone back, and it could not be compared with the bucket: %w; start the broker again", err)
}
