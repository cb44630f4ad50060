package upkeep

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/wal"
)

const (
	tickEvery       = time.Second
	reportEvery     = 5 * time.Second  // between reports of the synced position to the catalog
	checkpointQuiet = 30 * time.Second // between checkpoints while the log is written
	checkpointLazy  = 10 * time.Minute // the same while the writes are small compared with a checkpoint
	sectionBytes    = 400              // approximate size of a shard in a checkpoint

	// checkpointLeast is the amount of writes that never justifies a checkpoint. A checkpoint
	// itself advances the log by up to half of it, and an idle broker must stop writing.
	checkpointLeast = 8 << 10

	// After every kickBytes of large entries, the broker checks at once what can leave the log.
	// A fast log that waited for the next tick would have to create files. Small entries do not
	// count, because they may belong to thousands of shards that would all be examined.
	kickBytes  = 16 << 20
	largeEntry = 16 << 10
)

// Host is the broker whose log is maintained.
type Host interface {
	// Capture yields the state of every shard for a checkpoint.
	Capture(yield func(wal.ShardNumber, []byte) bool)
	// Shards returns the number of shards.
	Shards() int
	// Rest releases the buffers of idle shards. It is called once a second.
	Rest()
	// Tick does the broker's other periodic work. It is called before each possible checkpoint.
	Tick()
	// WakeArchiver makes the archiver look for records to upload.
	WakeArchiver()
	// ReportSynced records the log's synced position in the catalog.
	ReportSynced(context.Context) error
	// Stopping reports whether the broker is shutting down.
	Stopping() bool
}

// Checkpointer decides when to write a checkpoint, and reports the synced position.
type Checkpointer struct {
	host Host
	wake chan struct{}

	logged    atomic.Int64  // bytes of all entries
	bulk      atomic.Int64  // bytes of large entries
	drops     atomic.Uint64 // how often the log has dropped entries
	pressure  atomic.Bool   // the log has asked for space
	refused   atomic.Bool   // the same, until that has caused a checkpoint of a mostly empty log
	requested atomic.Bool
}

// NewCheckpointer returns a checkpointer that accepts requests before it runs.
func NewCheckpointer(host Host) *Checkpointer {
	return &Checkpointer{host: host, wake: make(chan struct{}, 1)}
}

// Run maintains the log until ctx ends. It fails if another process uses a copy of the directory.
func (c *Checkpointer) Run(ctx context.Context, log *wal.Log) error {
	w := &checkpointWriter{Checkpointer: c, log: log, last: time.Now(), rested: time.Now(), end: int64(log.Status().End)}
	// Without the pause after a failure, every refused append would cause an attempt.
	checkpoints := job.Periodic{Name: job.Checkpoint, Pass: w.pass, Delay: tickEvery, Every: tickEvery, Wake: c.wake, Retry: job.Constant(tickEvery)}
	reports := job.Periodic{Name: job.Checkpoint, Pass: c.report, Delay: reportEvery, Every: reportEvery}
	return job.RunAll(ctx, checkpoints.Run, reports.Run)
}

// checkpointWriter is what a running checkpointer knows of its last checkpoint.
type checkpointWriter struct {
	*Checkpointer
	log *wal.Log

	last      time.Time     // When it was finished.
	took      time.Duration // How long it took.
	end       int64         // The end of the log then.
	dropsThen uint64
	rested    time.Time // When idle shards last released their buffers.
}

// pass writes a checkpoint if one is due.
func (w *checkpointWriter) pass(ctx context.Context) error {
	if time.Since(w.rested) >= tickEvery {
		w.rested = time.Now()
		w.host.Rest()
		w.log.Gauge()
	}
	st, drops := w.log.Status(), w.drops.Load()
	requested := w.requested.Swap(false)
	due := w.due(st, drops) || requested
	w.host.Tick()
	if !due {
		return nil
	}
	began := time.Now()
	err := w.log.Checkpoint(ctx, w.host.Capture)
	if errors.Is(err, meta.ErrPoisoned) {
		return job.End(nil) // The broker stops when its log has failed.
	}
	if err != nil {
		w.requested.CompareAndSwap(false, requested)
		return fmt.Errorf("writing a checkpoint: %w", err)
	}
	w.last = time.Now()
	w.took = time.Since(began)
	w.end = int64(w.log.Status().End)
	w.dropsThen = drops
	return nil
}

// due reports whether the state of the log calls for a checkpoint.
func (w *checkpointWriter) due(st wal.Status, drops uint64) bool {
	written, age := int64(st.End)-w.end, time.Since(w.last)
	recycles := (drops != w.dropsThen || st.Dead > 0) && st.Used > st.Limit/8
	copiesForward := written > checkpointLeast && st.Pressed
	// On a full disk, a log that is mostly empty refuses appends until a checkpoint leaves its current
	// file. The last one may have begun before that file was spent, or before the next one was ready.
	mayBeStuck := st.Pressed && st.Used <= st.Limit/2 && age >= max(tickEvery, 4*w.took)
	switch {
	case mayBeStuck && w.refused.Swap(false):
		return true
	case written >= max(st.Limit/8, 1<<20):
		return true
	case (recycles || copiesForward) && age >= max(4*w.took, w.rest(st)):
		return true
	case w.pressure.Load() && age >= checkpointQuiet: // Even without writes, it moves short tails out of old files.
		return true
	}
	return written > checkpointLeast && age >= w.quiet(written)
}

// quiet returns the time between checkpoints. A checkpoint lists every shard, so a few writes to
// one of many shards cost less to replay than to checkpoint.
func (c *Checkpointer) quiet(written int64) time.Duration {
	if written*4 < int64(c.host.Shards())*sectionBytes {
		return checkpointLazy
	}
	return checkpointQuiet
}

// rest returns how long the freeing of files can wait for the sake of the shards that a checkpoint must list.
func (c *Checkpointer) rest(st wal.Status) time.Duration {
	if st.Pressed || st.Used > st.Limit/3 {
		return 0
	}
	return min(time.Duration(c.host.Shards()/1000)*time.Second, checkpointQuiet)
}

// report ends its job if another start of the same directory has registered, in which case this process must stop.
func (c *Checkpointer) report(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	err := c.host.ReportSynced(ctx)
	if errors.Is(err, meta.ErrStranger) {
		return job.End(err)
	}
	if err != nil {
		return fmt.Errorf("recording the log's position in the catalog: %w", err)
	}
	return nil
}

// Wrote counts an entry that was appended to the log.
func (c *Checkpointer) Wrote(bytes int64) {
	c.logged.Add(bytes)
	if bytes >= largeEntry && c.bulk.Add(bytes)%kickBytes < bytes {
		c.Kick()
	}
}

// Logged returns the bytes of all entries that were appended since the start.
func (c *Checkpointer) Logged() int64 { return c.logged.Load() }

// Dropped notes that the log has dropped entries, so that a checkpoint may free files.
func (c *Checkpointer) Dropped() { c.drops.Add(1) }

// OnPressure is the log's callback for running out of space.
func (c *Checkpointer) OnPressure(_, _ int64) {
	c.pressure.Store(true)
	c.refused.Store(true)
	c.Kick()
}

// UnderPressure reports whether the log has asked for space.
func (c *Checkpointer) UnderPressure() bool { return c.pressure.Load() }

// RefreshPressure ends the pressure if the status shows none, and returns [Checkpointer.UnderPressure].
func (c *Checkpointer) RefreshPressure(st wal.Status) bool {
	pressed := c.pressure.Load() && st.Pressed
	c.pressure.Store(pressed)
	return pressed
}

// Request asks for a checkpoint now.
func (c *Checkpointer) Request() {
	c.requested.Store(true)
	c.Wake()
}

// Wake checks now whether a checkpoint is due.
func (c *Checkpointer) Wake() { job.Notify(c.wake) }

// Kick wakes both the archiver and the checkpointer.
func (c *Checkpointer) Kick() {
	c.host.WakeArchiver()
	c.Wake()
}
