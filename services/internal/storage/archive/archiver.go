package archive

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// Archiver archives the shards of one broker. It is safe for concurrent use.
type Archiver struct {
	opts    Options
	clock   monotonic
	metrics metrics
	// warnings limits the warnings about single shards, because thousands can fail for one reason.
	warnings *rate.Limiter

	work       workList
	timers     timers
	pool       uploadPool
	packer     packer
	shared     sharedSchedule
	stale      staleSettings
	uploaders  uploaders
	gate       Gate
	losses     Losses
	future     sync.Map // *Tracker to futureStamps; few shards have any, so they are not in the tracker
	oldestRuns sync.Map // *Tracker to runCreateTime, for the shards under Kafka's rules
	noted      sync.Map // *Tracker to the [catalog.Hold] that its leadership has last written, which is zero for none

	wake      chan struct{}                 // wakes the scheduler
	claimedAt atomic.Int64                  // wall time of the last successful check of the claim, in ns; 0 if none
	claiming  atomic.Pointer[chan struct{}] // closed when the running check of the claim ends; nil if none runs

	compactions compactQueue
	rounds      *job.Progress
}

// New returns an archiver. It accepts trackers at once, and uploads nothing until [Archiver.Start].
func New(opts Options) *Archiver {
	a := &Archiver{
		opts: opts, clock: monotonic{time.Now()}, metrics: newMetrics(opts.Metrics),
		wake:     make(chan struct{}, 1),
		warnings: rate.NewLimiter(rate.Every(5*time.Second), 10),
	}
	a.pool.init(opts.Group, opts.Concurrency)
	a.packer.init(a)
	a.stale.ready = make(chan struct{}, 1)
	a.gate.a, a.gate.probeUp = a, make(chan struct{}, 1)
	a.losses.a, a.losses.byShard = a, map[meta.ShardID]loss{}
	a.compactions.init()
	a.rounds = job.Track(opts.Group.Context(), job.Archive, job.DefaultPatience, a.unfinishedRounds)
	a.uploaders.count = map[meta.ShardID]int{}
	return a
}

// Start starts the archiver's goroutines in the group.
func (a *Archiver) Start() {
	a.gate.measure()
	group := a.opts.Group
	woken := func(name job.Name, wake <-chan struct{}, pass job.Task) func(context.Context) error {
		return job.Periodic{Name: name, Pass: pass, Delay: job.UntilWoken, Wake: wake, Quiet: true}.Run
	}
	group.Go("upload watchdog", a.pool.watch)
	group.Go("upload probe", woken(job.BucketProbe, a.pool.probeUp, a.probeStalls))
	group.Go("bucket probe", woken(job.BucketProbe, a.gate.probeUp, a.gate.probe))
	group.Go("archive", scheduler{a}.run)
	group.Go("stream settings", woken(job.Settings, a.stale.ready, a.refreshSettings))
	group.Go("packer", a.packer.run)
	group.Go("lost objects", job.Periodic{Name: job.LostObjects, Pass: a.losses.recheck, Every: minRecheck}.Run)
	group.Go("compactions", a.compactions.jobs.Run)
}

// Gate returns the gate that appends must pass.
func (a *Archiver) Gate() *Gate { return &a.gate }

// Losses returns the record of objects that are missing from the bucket.
func (a *Archiver) Losses() *Losses { return &a.losses }

// Wake has the scheduler make a pass without delay. It does not block.
func (a *Archiver) Wake() { job.Notify(a.wake) }

// Tick makes the shards due whose hibernation or retention timer has run out. The broker
// calls it about once a second.
func (a *Archiver) Tick() {
	a.retireIdle()
	a.expireUntil(a.clock.now())
}

// Uploading reports whether a round, a merge or a compaction runs for a shard of an incarnation, including
// shards that have ended.
func (a *Archiver) Uploading(name meta.StreamName, incarnation meta.Incarnation) bool {
	return a.uploaders.any(name, incarnation)
}

// claimAge is how long a check of the claim on the bucket's prefix is valid. A cluster that
// has lost the prefix must not go on acknowledging records that a restore would ignore.
const claimAge = time.Minute

// claimWait is how long a round waits for another's check of the claim before it makes its own.
const claimWait = 20 * time.Second

// checkClaim returns an error unless the prefix was this cluster's within the last claimAge.
// Concurrent callers share a check that succeeds.
func (a *Archiver) checkClaim(ctx context.Context) error {
	if a.claimed() {
		return nil
	}
	if done := make(chan struct{}); a.claiming.CompareAndSwap(nil, &done) {
		defer close(done)
		defer a.claiming.Store(nil)
	} else if other := a.claiming.Load(); other != nil {
		select {
		case <-*other:
		case <-time.After(claimWait):
		case <-ctx.Done():
		}
	}
	if a.claimed() {
		return nil
	}
	now := a.opts.Now().UnixNano()
	if err := a.opts.Store.Ownership().CheckClaim(ctx); err != nil {
		return err
	}
	a.claimedAt.Store(now)
	return nil
}

// claimed reports whether the last check of the claim is still valid.
func (a *Archiver) claimed() bool {
	last := a.claimedAt.Load()
	age := a.opts.Now().UnixNano() - last
	return last != 0 && age >= 0 && age < int64(claimAge)
}

// probeStalls tells the upload pool on request how long the bucket takes to answer a write. A refusal
// is an answer too.
func (a *Archiver) probeStalls(ctx context.Context) error {
	began := time.Now()
	probing, cancel := context.WithTimeout(tiering.Supervised(ctx, new(atomic.Uint64)), hungAfter)
	if a.checkClaim(probing) == nil {
		_ = a.opts.Store.ProbeWrites(probing)
	}
	cancel()
	a.pool.probed(time.Since(began))
	job.Sleep(ctx, promptFor/2)
	return nil
}

// settingsTimeout bounds one read of a stream's settings.
const settingsTimeout = 5 * time.Second

func (a *Archiver) readStream(ctx context.Context, name meta.StreamName) (catalog.StreamRow, catalog.StreamConfig, error) {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	return a.opts.Host.ReadStream(ctx, name)
}

// uploaders counts the rounds, merges and compactions that run for each shard.
type uploaders struct {
	mu    sync.Mutex
	count map[meta.ShardID]int
}

func (u *uploaders) add(id meta.ShardID, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.count[id] += n; u.count[id] == 0 {
		delete(u.count, id)
	}
}

func (u *uploaders) any(name meta.StreamName, incarnation meta.Incarnation) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id := range u.count {
		if id.Stream == name && id.Incarnation == incarnation {
			return true
		}
	}
	return false
}
