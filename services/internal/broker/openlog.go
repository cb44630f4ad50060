package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/wal"
)

// salvagePatience is how long a broker with an unusable log waits for the other replicas.
const salvagePatience = 30 * time.Second

// openLog opens and replays the log. Corruption that cannot be pinned on one shard may have
// destroyed any entry or promise. If the other brokers can replace every replica here, the
// directory is salvaged and goes on under a new storage id. Otherwise it is left as found.
func (b *Broker) openLog(ctx context.Context) (*wal.Log, *replay, error) {
	o := b.opts.Log
	o.Events = b.logEvents()
	open := func() (*wal.Log, *replay, error) {
		found := &replay{shards: map[wal.ShardNumber]*recovered{}}
		o.Replay = found
		log, err := wal.Open(ctx, o)
		return log, found, err
	}
	log, found, cause := open()
	if !errors.Is(cause, meta.ErrCorrupt) || b.opts.Cluster == nil {
		return log, found, cause
	}
	if plan, err := wal.Salvage(o.FS, o.Dir, true); err != nil || plan.Cause == nil {
		return nil, nil, cause
	} else if plan.Unmounted {
		return nil, nil, fmt.Errorf("%w (it is not rebuilt automatically: the folder checkpoints is empty; if it is on another disk, mount that disk)", cause)
	} else if err := b.checkOwner(ctx, plan); err != nil {
		return nil, nil, fmt.Errorf("%w (it is not rebuilt automatically: %v)", cause, err)
	}
	if err := b.awaitReplacements(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w (it is not rebuilt automatically: %v)", cause, err)
	}
	done, err := wal.Salvage(o.FS, o.Dir, false)
	if err != nil {
		return nil, nil, errors.Join(cause, err)
	}
	b.events.alarms.Inc()
	b.opts.Logger.Error("alarm: the log is corrupt; this broker's replicas are rebuilt from the other brokers", "error", done.Cause, "action", done.Action)
	return open()
}

// checkOwner returns nil if the directory is proven to be this broker's. The other brokers
// replace only this broker's replicas, and a disk that was attached by mistake holds others.
func (b *Broker) checkOwner(ctx context.Context, plan wal.Salvaged) error {
	o := &b.opts.Log
	if plan.Broker != "" {
		if plan.Cluster != o.Cluster || plan.Broker != o.Broker {
			return fmt.Errorf("it belongs to broker %s of cluster %s; start it as that broker, or use another directory", plan.Broker, plan.Cluster)
		}
		return nil
	}
	for row, err := range b.opts.Catalog.EachHeld(ctx, o.Broker) {
		if err != nil || slices.Contains(row.Members, meta.Member{Broker: o.Broker, Storage: plan.Storage}) {
			return err
		}
	}
	return fmt.Errorf("nothing proves that the log belongs to broker %s; check that the right disks are mounted", o.Broker)
}

// logEvents adds repairs and their metrics to what the log reports.
func (b *Broker) logEvents() wal.Events {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		b.events.metrics.MustRegister(c)
		return c
	}
	b.repairs.turns = make(chan struct{}, repairWorkers)
	b.repairs.failures = counter("varve_wal_repair_failures_total", "Steps in the repair of a corrupt replica that failed and are tried again.")
	b.erasure.failures = counter("varve_erase_failures_total", "Attempts to erase deleted records from the log or the disk cache that failed and are tried again.")
	postponed := counter("varve_wal_files_postponed_total", "Attempts to create a log file that failed at the limit of open files.")

	e := b.events.log(b.onPressure, b.opts.Store.Appending)
	alarm := e.Damaged
	e.Damaged = func(n wal.ShardNumber, err error) {
		if n == 0 {
			b.checkpointSoon()
		}
		if n == 0 || b.repairSoon(n) {
			alarm(n, err)
		}
	}
	var warned time.Time // the log calls from one goroutine
	e.Postponed = func(err error) {
		if postponed.Inc(); time.Since(warned) >= time.Minute {
			warned = time.Now()
			b.opts.Logger.Warn("no log file can be created at the limit of open files, so appends may wait; raise the limit (ulimit -n)", "error", err)
		}
	}
	return e
}

// errIrreplaceable says that waiting for other brokers cannot help.
var errIrreplaceable = errors.New("too few other brokers hold a replica")

// awaitReplacements waits until every shard of this broker has a healthy majority on others.
func (b *Broker) awaitReplacements(ctx context.Context) error {
	for deadline := time.Now().Add(salvagePatience); ; pause(ctx, time.Second) {
		err := b.checkReplacements(ctx)
		if err == nil || errors.Is(err, errIrreplaceable) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

func (b *Broker) checkReplacements(ctx context.Context) error {
	self := b.opts.Log.Broker
	brokers, err := b.opts.Catalog.Brokers(ctx)
	if err != nil {
		return err
	}
	brokers = slices.DeleteFunc(brokers, func(r catalog.BrokerRow) bool { return r.ID == self })
	var rows []catalog.ShardRow
	for row, err := range b.opts.Catalog.EachHeld(ctx, self) {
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
			if h := surveyMembers(ctx, b.opts.Cluster, row, brokers); !h.majorityOf(row) {
				return fmt.Errorf("shard %s has %d healthy replicas on other brokers and needs %d; start those brokers first", row.ID, len(h.healthy), len(row.Members)/2+1)
			}
			return nil
		})
	}
	return all.Wait()
}
