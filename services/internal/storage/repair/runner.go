package repair

import (
	"context"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/wal"
)

// Corruption describes unreadable entries in a replica's log. The replica's state is intact, so
// its answers in an election stay true, but it refuses appends.
type Corruption struct {
	*wal.Damage
	// Salvageable says that readable records before the damage are not archived yet.
	Salvageable bool
	// Stuck says that the replica leads and no other can take over. The shard's lock guards it.
	Stuck bool
}

// Shard is a replica under repair.
type Shard interface {
	ID() meta.ShardID
	// Verify reads the log, records the result, and reports whether entries are unreadable.
	Verify(context.Context) (bool, error)
	// Corruption returns the corruption in the part of the log that the replica relies on, or
	// nil. Damaged is also true for unreadable entries that the replica has given up.
	Corruption() (c *Corruption, damaged bool)
	// ArchivedEnd returns the LSN after the last archived entry.
	ArchivedEnd() meta.LSN
	// NoteLeading records whether the leader is stuck. If it is, it archives its readable records.
	NoteLeading(c *Corruption, stuck bool)
	// NoteFollowing records that another replica leads. If discard is set and c is still current,
	// it discards the log and returns true.
	NoteFollowing(c *Corruption, discard bool) bool
}

// Host is the broker whose replicas are repaired.
type Host interface {
	// Shard returns the replica with a number in the log, or nil.
	Shard(wal.ShardNumber) Shard
	Self() meta.Member
	Stopping() bool
	// Reachable lists the other brokers that are registered and connected.
	Reachable() []catalog.BrokerRow
	// Survey is a [Survey].
	Survey(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*Copy, error)
	// Successor chooses the next leader of a shard among other brokers.
	Successor(row catalog.ShardRow, among []catalog.BrokerRow) (catalog.BrokerRow, bool)
	// Elect starts an election if a shard with several members has no running leader.
	Elect(ctx context.Context, row catalog.ShardRow) error
	// Flush asks a shard's leader to archive all committed records.
	Flush(ctx context.Context, leader meta.BrokerID, id meta.ShardID) error
}

// Options configure a [Runner]. All fields are required.
type Options struct {
	Host    Host
	Catalog *catalog.Catalog
	Group   *run.Group
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Runner runs one repair for each replica with a corrupt log.
type Runner struct {
	opts     Options
	repairs  *job.Queue
	failures prometheus.Counter

	mu      sync.Mutex
	running map[wal.ShardNumber]bool // nil until Enable
}

// NewRunner returns a runner that ignores requests until it is enabled.
func NewRunner(opts Options) *Runner {
	r := &Runner{opts: opts, failures: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_wal_repair_failures_total", Help: "Steps in the repair of a corrupt replica that failed and are tried again.",
	})}
	r.repairs = job.NewQueue(job.QueueOptions{Name: job.Repair, Workers: repairWorkers, Retry: job.Backoff{First: repairFirst, Max: repairLongest}})
	opts.Metrics.MustRegister(r.failures)
	return r
}

// Enable allows repairs. It is called once, when the broker has started.
func (r *Runner) Enable() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = map[wal.ShardNumber]bool{}
	r.opts.Group.Go("repair", r.repairs.Run)
}

// Request starts the repair of a shard whose log failed a read. It reports whether none was
// running. It does not block, since the log calls it.
func (r *Runner) Request(n wal.ShardNumber) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running[n] {
		return false
	}
	if r.running == nil || r.opts.Host.Stopping() {
		return true // A broker verifies its log when it starts.
	}
	r.running[n] = true
	repair := &logRepair{Runner: r, number: n}
	r.repairs.Add(repairKey(n), func(ctx context.Context) error {
		if err := repair.attempt(ctx); err != nil {
			return err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.running, n)
		return nil
	})
	return true
}

// repairKey identifies a repair in the queue.
type repairKey wal.ShardNumber

func (repairKey) String() string { return "repairing a corrupt replica" }
