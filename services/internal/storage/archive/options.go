package archive

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// Options configure an [Archiver]. Hibernate, Purges, Recovered, SharedBelow, Backlogged, Uploaded and MergeUnlisted
// are optional.
type Options struct {
	// Chunks returns a function that loads the aborted ranges which have left a shard's state.
	Chunks func(context.Context, meta.ShardID) func(participant.Chunk) (participant.Ranges, error)
	// Purges lists the streams whose copies are erased from feeds.
	Purges Purges
	// Recovered reports whether the catalog was once recovered from one member.
	Recovered func() bool

	Host      Host
	Log       Log
	Clock     Clock
	Collector Collector
	Catalog   *catalog.Catalog
	Store     *tiering.Store
	Group     *run.Group      // owns the archiver's goroutines
	Buffers   *batch.Pool     // the log is read into these
	KeyMemory *memory.Account // is charged for the keys of compactions; nil means no limit

	Self meta.Member
	Boot meta.BootNonce

	Concurrency int           // how many large segments are uploaded at once
	Hibernate   time.Duration // how long a shard is unused before it hibernates; 0 means never

	// SharedBelow is the size below which a tail goes into a pack. With 0, none does.
	SharedBelow int64
	// Backlogged reports whether so many packs wait to be indexed that small tails should get
	// their own segments. Uploaded is called after each upload of a pack. Neither may block.
	Backlogged func() bool
	Uploaded   func()

	Now     func() time.Time // the wall clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer

	// MergeUnlisted is the mutation of rule T13: a merge is marked although the manifest no
	// longer lists its inputs.
	MergeUnlisted bool
}

// Host is the broker, as far as archiving needs it.
type Host interface {
	// Tracker returns the tracker of a shard that the broker holds, or nil.
	Tracker(id meta.ShardID) *Tracker
	// Open returns a shard, and begins to hold it if the catalog assigns it to the broker.
	Open(ctx context.Context, id meta.ShardID) (Repairable, error)
	// ReadStream reads a stream's row and effective settings, and gives them to its shards.
	ReadStream(ctx context.Context, name meta.StreamName) (catalog.StreamRow, catalog.StreamConfig, error)
	// Brokers returns the registered brokers.
	Brokers() []catalog.BrokerRow
	// FollowersFull reports whether another broker has said that its log is nearly full.
	FollowersFull() bool
	// AwaitMarkRoom waits until the log has space for a mark of the given size, and for
	// confirmations besides.
	AwaitMarkRoom(ctx context.Context, bytes int64) error
	// PurgeSoon has the objects of deleted streams looked for without delay.
	PurgeSoon()
	// Alarm reports a fault that needs an operator.
	Alarm(id meta.ShardID, err error)
}

// Log is the broker's write-ahead log. The first six methods are those of [wal.Log].
type Log interface {
	Status() wal.Status
	Room() (left, capacity, limit int64)
	Tail(n wal.ShardNumber) wal.Tail
	Tails() []wal.Tail
	Read(n wal.ShardNumber, from meta.LSN, maxBytes int) ([]entry.Entry, error)
	ReadOn(n wal.ShardNumber, from meta.LSN, maxBytes int, c *wal.Cursor) ([]entry.Entry, error)

	// Appended returns the size of all entries appended since the start.
	Appended() int64
	// UnderPressure reports whether the log has asked for free space.
	UnderPressure() bool
	// RefreshPressure ends the pressure if the status shows none, and reports whether it lasts.
	RefreshPressure(st wal.Status) bool
	// Reclaim says that entries were dropped, so that a checkpoint may free their space.
	Reclaim()
}

// Clock tells retention whether the wall clock can be trusted.
type Clock interface {
	// Ages returns the clock by which records may expire, or why none may.
	Ages() (clock.Ages, error)
	// VerifiedTime returns the time, or why the clock is in doubt.
	VerifiedTime() (meta.Micros, error)
	// NoteAging records that a stream has a retention by age.
	NoteAging(name meta.StreamName)
}

// Collector is the part of [gc.Collector] that archiving uses.
type Collector interface {
	ManifestWritten(ctx context.Context, term gc.Term, parent, next *tiering.Manifest)
	Hibernating(ctx context.Context, id meta.ShardID) error
	Suspend(ctx context.Context, id meta.ShardID) (resume func(), err error)
}
