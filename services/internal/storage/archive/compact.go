package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/storage/compaction"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/tiering"
)

// A shard of a compacted stream is examined at the end of each round:
//
//	not due -> set the shard's retention timer, or its wake-up time if it hibernates
//	due     -> a compactor runs a [compaction.Job], while rounds go on
//	        -> rounds append its marks (compact_mark.go) -> the inputs are deleted like those of a merge
//
// From when it is queued until its job ends, the shard neither merges nor hibernates. A job ends
// with the leadership, and when a repair begins. Its outputs without a mark are garbage, and a
// later round plans again.

const (
	maxCompactions = 64
	// The delay after a failed job doubles from minCompactDelay to maxExpiryWait.
	minCompactDelay = time.Second
)

// compactState is the compaction state of a shard. The tracker's lock guards it.
type compactState struct {
	active  bool           // The shard is queued, or its job runs.
	cancel  func()         // It ends the running job, and is nil if none runs.
	request *commitRequest // These changes wait for a round.

	keyBytes int // The last plan asked for this much memory.
	failures int
	retryAt  moment
	window   bool // The shard has records that have to stay for [meta.RequestLifetime].

	// Records with append times in the future are as old as the observation of that.
	future futureStamps
	old    meta.Offset // The records below it are older than the lag by observation.
	awake  moment      // Until then the shard does not hibernate, which would lose the observation.

	// For a feed, the epoch in which this broker leads it, and since when; see [round.awaitsSources].
	ledEpoch meta.Epoch
	ledSince moment
}

// compactQueue holds the shards that wait for a compactor.
type compactQueue struct {
	codec      batch.Codec
	compressor recompress.Compressor
	jobs       *job.Queue // It repeats nothing, because a round plans the next job.
	decoding   chan struct{}
}

func (q *compactQueue) init() {
	q.jobs = job.NewQueue(job.QueueOptions{Name: job.Compaction, Workers: maxCompactions, Patience: 6 * time.Hour})
	q.decoding = make(chan struct{}, 2)
}

// compactionKey identifies a job in the queue. A shard that wakes again has a new tracker.
type compactionKey struct{ t *Tracker }

func (k compactionKey) String() string { return "shard " + k.t.shard.ID().String() }

// planCompaction returns the shard's manifest and a job for it, whose plan may not be due yet.
// The job is nil if nothing is archived, or if compaction has been turned off.
func (t *Tracker) planCompaction(ctx context.Context, ages clock.Ages) (*tiering.Manifest, *compaction.Job, error) {
	st, opts := t.shard.Status(), &t.a.opts
	if st.Config.IsFeed() {
		job, err := t.planErasure(ctx)
		return nil, job, err
	}
	m, err := t.ConfirmedManifest(ctx)
	if err != nil || m == nil || !st.Config.Compact {
		return nil, nil, err
	}
	lists, err := opts.Store.SegmentLists(ctx, m)
	if err != nil {
		return nil, nil, err
	}
	now := ages.Now
	// A restore may abort any transaction whose end is not archived.
	transactions, err := replica.DecodeTransactions(m.State)
	if err != nil {
		return nil, nil, err
	}
	stable := transactions.Stable(m.NextOffset)
	segments := slices.DeleteFunc(slices.Concat(lists...), func(s meta.SegmentRef) bool { return s.NextOffset > stable })
	// Two large jobs fit at a time. A job with more keys than that makes more passes.
	keyBytes := min(int64(compaction.KeyBytesFor(m, segments)), opts.KeyMemory.Max()/2)
	job := &compaction.Job{
		Store: opts.Store, Codec: &t.a.compactions.codec, Compressor: &t.a.compactions.compressor, Epoch: st.Row.Epoch, Now: t.a.wallTime,
		KeyBytes: int(keyBytes),
		Aborted: func(ctx context.Context, first, next meta.Offset) (participant.Ranges, error) {
			return transactions.Aborted(first, next, opts.Chunks(ctx, m.Shard))
		},
		Policy: compaction.Policy{
			// Other brokers serve removed values for as long as they cache a manifest.
			Lag: st.Config.CompactionLag, DeleteRetention: st.Config.DeleteRetention + reader.ViewTTL,
			SegmentBytes: st.Config.SegmentBytes, Retention: retentionOf(st.Config),
			KeepLast: st.Config.ConfiguredByKafka() && !st.Config.Table, Window: st.Config.CompactionWindow(),
			DropKeyless: st.Config.KafkaRules, Held: new(t.shard.Held().From),
		},
	}
	if ratio, err := strconv.ParseFloat(st.Config.Properties["min.cleanable.dirty.ratio"], 64); err == nil {
		job.Policy.DirtyRatio = &ratio
	}
	t.mu.Lock()
	c := t.compactStateLocked()
	c.keyBytes = job.KeyBytes
	if c.window {
		job.Policy.Lag = max(job.Policy.Lag, meta.RequestLifetime)
	}
	again := c.observe(segments, job.Policy.Lag, now, t.a.clock.now())
	old := c.old
	t.mu.Unlock()
	extendAges(&job.Policy, ages)
	job.Plan = compaction.NewPlan(m, segments, job.Policy, now, old)
	if at := now + meta.Micros(again.Microseconds()) + 1; again > 0 && at < job.Plan.Due {
		job.Plan.Due = at
		t.mu.Lock()
		c.awake = t.a.clock.now() + moment(again)
		t.mu.Unlock()
	}
	return m, job, nil
}

func (t *Tracker) compactStateLocked() *compactState {
	if t.compact == nil {
		t.compact = &compactState{}
	}
	return t.compact
}

// observe notes records whose append times lie in the future, and returns how long it takes until
// they are older than the lag, or 0 if there are none.
func (c *compactState) observe(segments []meta.SegmentRef, lag time.Duration, now meta.Micros, at moment) time.Duration {
	if c.future.below > c.old && c.future.seenAt.age(at) >= lag {
		c.old = c.future.below
	}
	if n := len(segments); c.future.below == c.old && n > 0 && segments[n-1].LastTime > now+meta.Micros(clock.Tolerance.Microseconds()) {
		c.future = futureStamps{below: max(c.old, segments[n-1].NextOffset), seenAt: at}
	}
	if c.future.below == c.old {
		return 0
	}
	return lag - c.future.seenAt.age(at)
}

// compactionDue returns the time and when the shard's next job is due, which is 0 for never.
// While the clock is in doubt, no job is due and the time is that of the wall clock.
func (t *Tracker) compactionDue(ctx context.Context) (now, due meta.Micros, err error) {
	ages, suspended := t.compactionClock()
	if suspended != nil {
		ages.Now = meta.MicrosOf(t.a.opts.Now())
	}
	now = ages.Now
	_, job, err := t.planCompaction(ctx, ages)
	if job == nil || job.Plan.Due == 0 {
		return now, 0, err
	}
	t.mu.Lock()
	wait := time.Duration(t.compact.retryAt - t.a.clock.now())
	t.mu.Unlock()
	if suspended != nil {
		wait = maxExpiryWait // ExpireAll ends the wait when the clock is verified.
	}
	if wait > 0 {
		return now, max(job.Plan.Due, now+meta.Micros(wait.Microseconds())+1), nil
	}
	return now, job.Plan.Due, nil
}

// scheduleCompaction queues the shard if it is due, and otherwise sets its timer. A failure does
// not fail the round, because new records can be archived whether or not old ones are compacted.
func (r *round) scheduleCompaction(ctx context.Context) {
	t := r.t
	if s := t.snapshot(); !rewrites(r.shard.Status().Config) || s.compacting {
		return
	}
	r.a.opts.Clock.NoteAging(r.id.Stream)
	if r.shard.Status().Config.IsFeed() {
		t.expireAfter(maxExpiryWait)
	}
	now, due, err := t.compactionDue(ctx)
	switch {
	case err != nil:
		t.compactionEnded(err)
	case due == 0:
	case due > now:
		t.expireAfter(time.Duration(min(due-now, meta.Micros(maxExpiryWait.Microseconds()))) * time.Microsecond)
	case !r.confirmSettings(ctx):
	case !t.queueCompaction():
		t.expireAfter(minCompactDelay)
	}
}

// queueCompaction hands the shard to a compactor, unless a merge is under way.
func (t *Tracker) queueCompaction() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.merge != nil || !t.has(flagServing) {
		return false
	}
	t.compact.active = true
	t.a.compactions.jobs.Add(compactionKey{t}, t.compactWithMemory)
	return true
}

// compactWithMemory runs the shard's job as soon as there is memory for its keys.
func (t *Tracker) compactWithMemory(ctx context.Context) error {
	a, id := t.a, t.shard.ID()
	t.mu.Lock()
	keyBytes := t.compact.keyBytes
	t.mu.Unlock()
	if err := a.opts.KeyMemory.Take(ctx, int64(keyBytes)); err != nil {
		return err
	}
	defer a.opts.KeyMemory.Add(-int64(keyBytes))
	defer job.Begin(ctx, job.Compaction)()
	a.uploaders.add(id, 1) // This comes first, so a purge sees every job that may begin.
	err := t.runCompaction(ctx, keyBytes, a.compactions.decoding)
	a.uploaders.add(id, -1)
	if s := t.snapshot(); s.has(flagEnded) {
		a.opts.Host.PurgeSoon() // The purge waits until the shard's uploads have ended.
	}
	if failed := t.compactionEnded(err); failed {
		return err
	}
	return nil
}

// runCompaction plans again, because the shard may have waited for long, and runs the job.
func (t *Tracker) runCompaction(ctx context.Context, keyBytes int, decoding chan struct{}) error {
	// An upload is tried only once, so that a shard that fails does not keep its compactor.
	ctx, cancel := context.WithCancel(tiering.Supervised(ctx, new(atomic.Uint64)))
	defer cancel()
	t.mu.Lock()
	allowed := t.has(flagServing) && !t.has(flagPaused)
	t.compact.cancel = cancel
	t.mu.Unlock()
	if !allowed {
		return nil
	}
	ages, suspended := t.compactionClock()
	if suspended != nil {
		return nil
	}
	now := ages.Now
	if err := t.shard.CompleteHolders(ctx); err != nil {
		return fmt.Errorf("finding the queues and feeds that need the records: %w", err)
	}
	m, job, err := t.planCompaction(ctx, ages)
	if job == nil || job.Plan.Due == 0 || job.Plan.Due > now {
		return err
	}
	if job.KeyBytes > 2*keyBytes {
		return nil // The shard has grown, so the next round queues it for more memory.
	}
	job.KeyBytes, job.Decoding = keyBytes, decoding
	job.Commit = func(ctx context.Context, changes []compaction.Change) (*tiering.Manifest, error) {
		return t.commitChanges(ctx, job.Epoch, changes)
	}
	if t.shard.Status().Config.IsFeed() {
		return t.erase(ctx, job, now)
	}
	if err := job.Run(ctx, m); err != nil {
		return fmt.Errorf("compact up to offset %d: %w", job.Plan.End, err)
	}
	t.a.metrics.compactions.Inc()
	return nil
}

// compactionEnded records the outcome of a job, and has a round plan the next one. It reports whether err counts as a failure.
func (t *Tracker) compactionEnded(err error) (failed bool) {
	a, id := t.a, t.shard.ID()
	t.mu.Lock()
	c := t.compactStateLocked()
	c.active, c.cancel = false, nil
	var delay time.Duration
	switch {
	case err == nil, !t.has(flagServing), t.has(flagPaused), a.opts.Group.Context().Err() != nil:
		c.failures = 0
	case errors.Is(err, compaction.ErrRetryWindow):
		c.window, c.old, c.future = true, 0, futureStamps{} // The observation was made with the shorter lag.
	default:
		delay = job.Backoff{First: minCompactDelay, Max: maxExpiryWait}.Delay(c.failures + 1)
		c.failures, c.retryAt = c.failures+1, a.clock.now()+moment(delay)
	}
	if t.markChangedLocked(); delay == 0 {
		t.expireLocked()
	}
	t.mu.Unlock()
	if delay > 0 {
		a.metrics.compactionFailures.Inc()
		a.opts.Logger.Warn("compaction failed; the older records stay until it succeeds", "shard", id.String(), "error", err, "again in", delay)
		t.expireAfter(delay)
	}
	return delay > 0
}

// observing reports whether the shard waits for records with append times in the future to become
// older than the lag.
func (t *Tracker) observing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.compact != nil && t.a.clock.now() < t.compact.awake
}

// TrailingGap returns the [tiering.Manifest.TrailingGap] of the cached manifest.
func (t *Tracker) TrailingGap() tiering.OffsetRange { return t.cachedManifest().TrailingGap() }

// stopCompactionLocked ends the shard's job, if one runs.
func (t *Tracker) stopCompactionLocked() {
	if t.compact != nil && t.compact.cancel != nil {
		t.compact.cancel()
	}
}

// compactionRuns reports whether a job has begun and not ended.
func (t *Tracker) compactionRuns() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.compact != nil && t.compact.cancel != nil
}

// wakeTime returns when a hibernating shard has to be woken for retention, compaction or the expiry of a key, or 0.
func (r *round) wakeTime(ctx context.Context, m *tiering.Manifest, start meta.Offset) (meta.Micros, error) {
	expiry, err := r.nextExpiry(ctx, m, start)
	if err != nil || !rewrites(r.shard.Status().Config) {
		return expiry, err
	}
	_, due, err := r.t.compactionDue(ctx)
	if err != nil {
		return 0, err
	}
	if r.shard.Status().Config.IsFeed() {
		return earlier(expiry, due), nil
	}
	key, err := r.shard.NextKeyExpiry(ctx)
	if err != nil { // A table that cannot be read still hibernates, and tries again later.
		key = meta.MicrosOf(r.a.opts.Now().Add(maxExpiryWait))
	}
	return earlier(earlier(expiry, due), key), nil
}

// earlier returns the earlier of two times, of which 0 means never.
func earlier(a, b meta.Micros) meta.Micros { return min(cmp.Or(a, b), cmp.Or(b, a)) }
