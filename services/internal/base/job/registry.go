package job

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// logEvery is how often the failures of one job are logged. All of them are counted.
const logEvery = 10 * time.Minute

// Status says how a job is doing. The counts are since the start of the broker.
type Status struct {
	Name Name

	Successes, Failures      uint64
	LastSuccess, LastFailure time.Time // Zero if there was none.
	LastError                string    // It may name any stream.

	Running int           // The attempts in progress.
	Backlog int           // The items that are not finished, if the job counts them.
	Waiting time.Duration // For how long the job has had work and no success.
	Stalled bool          // That is longer than its patience.
}

// Failing reports whether the attempt that ended last has failed, and the job still has work. Another broker may have
// finished the work that failed here, and then no further attempt follows.
func (s Status) Failing() bool {
	return s.LastFailure.After(s.LastSuccess) && s.Waiting > 0
}

// Registry has the jobs of one broker. It is safe for concurrent use, and is a prometheus.Collector.
type Registry struct {
	logger  *slog.Logger
	metrics metrics

	mu   sync.Mutex
	jobs map[Name]*record
}

// NewRegistry returns a registry without jobs.
func NewRegistry(logger *slog.Logger) *Registry {
	return &Registry{logger: logger, metrics: newMetrics(), jobs: map[Name]*record{}}
}

type registryKey struct{}

// WithRegistry returns a context whose jobs report to r.
func WithRegistry(ctx context.Context, r *Registry) context.Context {
	return context.WithValue(ctx, registryKey{}, r)
}

// Statuses returns the status of every job that has run, sorted by name.
func (r *Registry) Statuses() []Status {
	var all []Status
	for _, job := range r.records() {
		status, runners := job.read()
		for _, p := range runners {
			p.addTo(&status)
		}
		all = append(all, status)
	}
	return all
}

// Queues returns the queues that run, so that a test can load each of them.
func (r *Registry) Queues() map[Name][]*Queue {
	queues := map[Name][]*Queue{}
	for _, job := range r.records() {
		_, runners := job.read()
		for _, p := range runners {
			if p.queue != nil {
				queues[job.name] = append(queues[job.name], p.queue)
			}
		}
	}
	return queues
}

func (r *Registry) records() []*record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.jobs), func(a, b *record) int { return cmp.Compare(a.name, b.name) })
}

func (r *Registry) record(name Name) *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.jobs[name] == nil {
		r.jobs[name] = &record{name: name, logger: r.logger, status: Status{Name: name}, runners: map[*Progress]struct{}{}}
	}
	return r.jobs[name]
}

// record is what the runners of one name share.
type record struct {
	name   Name
	logger *slog.Logger

	mu      sync.Mutex
	status  Status // Only the counts and the last results.
	runners map[*Progress]struct{}
	logged  time.Time
}

func (j *record) add(p *Progress) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.runners[p] = struct{}{}
}

func (j *record) remove(p *Progress) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.runners, p)
}

func (j *record) read() (Status, []*Progress) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.status, slices.Collect(maps.Keys(j.runners))
}

func (j *record) count(err error) {
	var text string
	if err != nil {
		text = err.Error()
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil {
		j.status.Successes++
		j.status.LastSuccess = time.Now()
		return
	}
	j.status.Failures++
	j.status.LastFailure = time.Now()
	j.status.LastError = text
}

func (j *record) log(err error) {
	j.mu.Lock()
	due := j.logged.IsZero() || time.Since(j.logged) >= logEvery
	if due {
		j.logged = time.Now()
	}
	j.mu.Unlock()
	if due {
		j.logger.Warn("a background job failed and is tried again; `varve cluster jobs` shows further failures", "job", string(j.name), "error", err)
	}
}
