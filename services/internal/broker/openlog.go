package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/wal"
)

// defaultLogCache is the size of the log's cache in a broker without a table of memory.
const defaultLogCache = 32 << 20

// openLog opens and replays the log. Corruption that cannot be pinned on one shard may have
// destroyed any entry or promise. If the other brokers can replace every replica here, the
// directory is salvaged and goes on under a new storage id. Otherwise it is left as found.
func (b *Broker) openLog(ctx context.Context) (*wal.Log, *replay, error) {
	o := b.opts.Log
	o.Events = b.logEvents()
	o.Cache = cmp.Or(b.opts.Memory.Account(memory.LogCache), memory.NewAccount(defaultLogCache))
	open := func() (*wal.Log, *replay, error) {
		found := &replay{shards: map[wal.ShardNumber]*recovered{}}
		o.Replay = found
		log, err := wal.Open(ctx, o)
		return log, found, err
	}
	log, found, cause := open()
	if !errors.Is(cause, meta.ErrCorrupt) {
		return log, found, cause
	}
	done, err := repair.Salvage{Log: o, Catalog: b.opts.Catalog, Survey: b.opts.Cluster.Survey}.Run(ctx, cause)
	if err != nil {
		return nil, nil, err
	}
	b.events.alarms.Inc()
	b.opts.Logger.Error("alarm: the log is corrupt; this broker's replicas are rebuilt from the other brokers", "error", done.Cause, "action", done.Action)
	return open()
}

// logEvents adds repairs and their metrics to what the log reports.
func (b *Broker) logEvents() wal.Events {
	postponed := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_wal_files_postponed_total", Help: "Attempts to create a log file that failed at the limit of open files.",
	})
	b.events.metrics.MustRegister(postponed)

	e := b.events.log(b.upkeep.OnPressure, b.opts.Store.Appending)
	alarm := e.Damaged
	e.Damaged = func(n wal.ShardNumber, err error) {
		if n == 0 {
			b.upkeep.Request()
		}
		if n == 0 || b.repairs.Request(n) {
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
