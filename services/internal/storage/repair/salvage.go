package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/wal"
)

// salvagePatience is how long a broker with an unusable log waits for the other replicas.
const salvagePatience = 30 * time.Second

// Salvage resets a log whose corruption cannot be attributed to one shard.
type Salvage struct {
	Log     wal.Options
	Catalog *catalog.Catalog
	Survey  Survey
}

// Run salvages the log if the directory is proven to be this broker's and other brokers can
// replace every replica in it. Otherwise it leaves the directory unchanged and returns cause,
// the error from opening the log, with the reason.
func (s Salvage) Run(ctx context.Context, cause error) (done wal.Salvaged, err error) {
	o := &s.Log
	if plan, err := wal.Salvage(o.FS, o.Dir, true); err != nil || plan.Cause == nil {
		return done, cause
	} else if plan.Unmounted {
		return done, fmt.Errorf("%w (it is not rebuilt automatically: the folder checkpoints is empty; if it is on another disk, mount that disk)", cause)
	} else if err := s.checkOwner(ctx, plan); err != nil {
		return done, fmt.Errorf("%w (it is not rebuilt automatically: %v)", cause, err)
	}
	if err := s.awaitReplacements(ctx); err != nil {
		return done, fmt.Errorf("%w (it is not rebuilt automatically: %v)", cause, err)
	}
	done, err = wal.Salvage(o.FS, o.Dir, false)
	if err != nil {
		return done, errors.Join(cause, err)
	}
	return done, nil
}

// checkOwner returns nil if the directory is proven to be this broker's. The other brokers
// replace only this broker's replicas, and a disk that was attached by mistake holds others.
func (s Salvage) checkOwner(ctx context.Context, plan wal.Salvaged) error {
	o := &s.Log
	if plan.Broker != "" {
		if plan.Cluster != o.Cluster || plan.Broker != o.Broker {
			return fmt.Errorf("it belongs to broker %s of cluster %s; start it as that broker, or use another directory", plan.Broker, plan.Cluster)
		}
		return nil
	}
	for row, err := range s.Catalog.Shards().EachHeld(ctx, o.Broker) {
		if err != nil || slices.Contains(row.Members, meta.Member{Broker: o.Broker, Storage: plan.Storage}) {
			return err
		}
	}
	return fmt.Errorf("nothing proves that the log belongs to broker %s; check that the right disks are mounted", o.Broker)
}

// errIrreplaceable says that waiting for other brokers cannot help.
var errIrreplaceable = errors.New("too few other brokers hold a replica")

// awaitReplacements waits until every shard of this broker has a healthy majority on others.
func (s Salvage) awaitReplacements(ctx context.Context) error {
	for deadline := time.Now().Add(salvagePatience); ; job.Sleep(ctx, time.Second) {
		err := s.checkReplacements(ctx)
		if err == nil || errors.Is(err, errIrreplaceable) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

func (s Salvage) checkReplacements(ctx context.Context) error {
	self := s.Log.Broker
	brokers, err := s.Catalog.Brokers().List(ctx)
	if err != nil {
		return err
	}
	brokers = slices.DeleteFunc(brokers, func(r catalog.BrokerRow) bool { return r.ID == self })
	var rows []catalog.ShardRow
	for row, err := range s.Catalog.Shards().EachHeld(ctx, self) {
		if err != nil {
			return err
		}
		if len(row.Members) < 3 {
			return fmt.Errorf("shard %s: %w", row.ID, errIrreplaceable)
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 && len(brokers) == 0 {
		return errIrreplaceable // a single broker's log may hold shards that its catalog lacks
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(repairWorkers)
	for _, row := range rows {
		all.Go(func() error {
			if h := surveyMembers(ctx, s.Survey, row, brokers); !h.majorityOf(row) {
				return fmt.Errorf("shard %s has %d healthy replicas on other brokers and needs %d; start those brokers first", row.ID, len(h.healthy), len(row.Members)/2+1)
			}
			return nil
		})
	}
	return all.Wait()
}
