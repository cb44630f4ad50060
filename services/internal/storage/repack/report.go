package repack

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/tiering/pack"
)

// The values of the label "operation" of the failure counter.
const (
	opRound     = "round"
	opDelete    = "delete"
	opTombstone = "tombstone"
	opBacklog   = "backlog"
)

// topic is a kind of problem. A broker has at most one of each.
type topic uint8

const (
	topicRounds topic = iota
	topicDamage
	topicSnapshot
	topicDeletes
	topicPurges
	topicBacklog // the only one that is not the elected compactor's
	topics
)

const (
	// logEvery is how often the failures of one operation are logged. All of them are counted.
	logEvery = 10 * time.Minute
	// alarmAfter is how many failures in a row raise an alarm. By default they take 20 minutes.
	alarmAfter = 9
)

// reporter turns events into metrics, alarms and a bounded number of log lines.
type reporter struct {
	logger *slog.Logger

	failures                          *prometheus.CounterVec
	rounds, written, deleted, repairs prometheus.Counter

	duration, packs, bytes, slices, damaged prometheus.Gauge
	unowned, purges, oldestPurge            prometheus.Gauge
	waiting                                 prometheus.Gauge

	mu           sync.Mutex
	current      [topics]problem.Problem
	logged       map[string]time.Time // by operation
	failedRounds int                  // in a row
}

func newReporter(o Options) *reporter {
	r := &reporter{logger: o.Logger, logged: map[string]time.Time{}}
	r.failures = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_compactor_failures_total", Help: "Steps of the compactor of packs that failed and are tried again, by operation.",
	}, []string{"operation"})
	for _, op := range []string{opRound, opDelete, opTombstone, opBacklog} {
		r.failures.WithLabelValues(op)
	}
	all := []prometheus.Collector{r.failures}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		all = append(all, c)
		return c
	}
	gauge := func(name, help string) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
		all = append(all, g)
		return g
	}
	r.rounds = counter("varve_compactor_rounds_total", "Rounds of the compactor of packs that succeeded, with or without work.")
	r.written = counter("varve_compactor_written_bytes_total", "Bytes of the packs that the compactor wrote.")
	r.deleted = counter("varve_compactor_deleted_objects_total", "Packs, index parts and roots that the compactor deleted.")
	r.repairs = counter("varve_compactor_repairs_total", "Damaged roots, index parts and directories that the compactor replaced.")
	r.duration = gauge("varve_compactor_round_seconds", "How long the compactor's last round took.")
	r.packs = gauge("varve_compactor_packs", "Packs in the index.")
	r.bytes = gauge("varve_compactor_pack_bytes", "Bytes of the packs in the index.")
	r.slices = gauge("varve_compactor_slices", "Slices in the index.")
	r.damaged = gauge("varve_compactor_unreadable_packs", "Packs that are kept because the compactor cannot read all of their slices.")
	r.unowned = gauge("varve_compactor_unowned_shards", "Shards that have slices but neither a row nor a tombstone in the catalog. They are kept.")
	r.purges = gauge("varve_compactor_open_purges", "Deleted streams whose records are still in packs, not counting those that snapshots keep.")
	r.oldestPurge = gauge("varve_compactor_oldest_purge_age_seconds", "The age of the oldest open purge at the compactor's last round.")
	r.waiting = gauge("varve_compactor_waiting_packs", "Uploaded packs that were not indexed when this broker last counted them.")
	all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_compactor_problems", Help: "Problems with packs that need an operator. `varve cluster status` describes them.",
	}, func() float64 { return float64(len(r.problems())) }))
	if o.Metrics != nil {
		o.Metrics.MustRegister(all...)
	}
	return r
}

// set replaces the problem of a topic, or clears it with "". A new problem raises an alarm.
func (r *reporter) set(t topic, text string) {
	kind := problem.CompactorBehind
	if t == topicDamage {
		kind = problem.ObjectDamaged
	}
	r.setKind(t, kind, text)
}

func (r *reporter) setKind(t topic, kind problem.Kind, text string) {
	r.mu.Lock()
	was := r.current[t]
	r.current[t] = problem.New(kind, "%s", text)
	r.mu.Unlock()
	if was.Text == "" && text != "" {
		r.logger.Error("alarm: the compactor of packs needs an operator", "problem", text)
	}
}

func (r *reporter) problems() []problem.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.current[:]), func(p problem.Problem) bool { return p.Text == "" })
}

// resign clears what only the elected compactor reports.
func (r *reporter) resign() {
	for _, g := range []prometheus.Gauge{r.duration, r.packs, r.bytes, r.slices, r.damaged, r.unowned, r.purges, r.oldestPurge} {
		g.Set(0)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.current[:topicBacklog])
	r.failedRounds = 0
}

// failed counts a failure, and logs it unless one of its kind was logged recently.
func (r *reporter) failed(op string, err error) {
	r.failures.WithLabelValues(op).Inc()
	r.mu.Lock()
	last, ok := r.logged[op]
	quiet := ok && time.Since(last) < logEvery
	if !quiet {
		r.logged[op] = time.Now()
	}
	r.mu.Unlock()
	if !quiet {
		r.logger.Warn("the compactor of packs failed and tries again; varve_compactor_failures_total counts further failures", "operation", op, "error", err)
	}
}

func (r *reporter) roundEnded(began time.Time, err error) {
	r.mu.Lock()
	if r.failedRounds++; err == nil {
		r.failedRounds = 0
	}
	inARow := r.failedRounds
	r.mu.Unlock()
	halted := errors.As(err, new(haltError))
	switch {
	case err == nil:
		r.rounds.Inc()
		r.duration.Set(time.Since(began).Seconds())
		r.set(topicRounds, "")
		return
	case halted:
		r.setKind(topicRounds, problem.CompactorStopped, fmt.Sprintf("the compactor of packs has stopped: %v", err))
	case inARow >= alarmAfter:
		r.set(topicRounds, fmt.Sprintf("the last %d rounds of the compactor of packs failed: %v", inARow, err))
	}
	if halted || !errors.Is(err, meta.ErrConflict) { // A snapshot, an abandon or a successor came first.
		r.failed(opRound, err)
	}
}

func (r *reporter) deleteFailed(inARow int, err error) {
	r.failed(opDelete, err)
	if inARow >= alarmAfter {
		r.set(topicDeletes, fmt.Sprintf("packs that are no longer needed cannot be deleted, so purges do not finish: %v", err))
	}
}

// repaired reports an object whose content has been recovered from others.
func (r *reporter) repaired(key string, damage error) {
	r.repairs.Inc()
	r.logger.Warn("a shared object cannot be read, so the compactor recovers its content from other copies", "key", key, "error", damage)
}

// reportPacks reports the index of the published root, and the packs that cannot be read.
func (r *round) reportPacks() {
	bad, size := map[pack.Key]error{}, int64(0)
	for key, err := range r.unreadable {
		if !errors.Is(err, errGone) {
			bad[key] = err
		}
	}
	damaged := damage{}
	for _, ref := range r.root.Packs {
		if size += ref.Size; ref.Partial {
			bad[ref.Key] = errors.New("its directory is damaged, and some of its slices may be lost")
		}
		if failures := r.damaged[ref.Key]; failures != nil {
			damaged[ref.Key] = failures
			if awaited, judged := r.awaited[ref.Key]; awaited || !judged {
				bad[ref.Key] = failures[slices.Min(slices.Collect(maps.Keys(failures)))]
			}
		}
	}
	r.damaged = damaged
	r.report.packs.Set(float64(len(r.root.Packs)))
	r.report.bytes.Set(float64(size))
	r.report.slices.Set(float64(indexedSlices(r.root)))
	r.report.damaged.Set(float64(len(bad)))
	problem := ""
	if len(bad) > 0 {
		key := slices.MinFunc(slices.Collect(maps.Keys(bad)), pack.Key.Compare)
		problem = fmt.Sprintf("packs that cannot be read are kept (%d, such as %s): check the permissions, put them back from the bucket's old versions, or see `varve cluster repair`: %v", len(bad), key, bad[key])
	}
	r.report.set(topicDamage, problem)
}
