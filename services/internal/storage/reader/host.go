package reader

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// Host is the broker as a [Service] sees it.
type Host interface {
	// Lead makes this broker the leader of a shard and returns its replica. The error is a
	// [meta.NotLeader] if another broker leads the shard, and a [meta.NoQuorum] if none can.
	Lead(ctx context.Context, id meta.ShardID) (Shard, error)
	// Replica returns this broker's replica of a shard, or nil. It starts no election.
	Replica(id meta.ShardID) Shard
	// ConfirmLeader checks with a majority of the replicas that this broker leads a shard.
	ConfirmLeader(ctx context.Context, id meta.ShardID) error
	// ConfirmPassively is ConfirmLeader that does not postpone the shard's hibernation.
	ConfirmPassively(ctx context.Context, id meta.ShardID) error
	// LeadsAlone reports whether this broker can lead a shard without any other broker.
	LeadsAlone(row catalog.ShardRow) bool
	// Stopping reports whether the broker has stopped taking requests.
	Stopping() bool

	// NewestManifest finds a shard's newest manifest in the bucket. It is nil if there is none.
	NewestManifest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error)
	// Closed reports whether a manifest's state says that the shard takes no more records.
	Closed(*tiering.Manifest) bool
	// Transactions returns the transactions in a manifest's state, which may be nil.
	Transactions(*tiering.Manifest) (*participant.State, error)
	// ExplainArchiveError returns the error to report for a detached read that has failed.
	ExplainArchiveError(ctx context.Context, id meta.ShardID, from meta.Offset, err error) error
}

// Shard is this broker's replica of a shard.
type Shard interface {
	// Serving reports whether the replica is the leader and takes requests.
	Serving() bool
	// Follows reports whether the replica is a trusted follower that reaches its leader and the catalog.
	Follows() bool
	// CatchUp waits briefly until a follower has all that its leader had committed before the call, and
	// reports whether it has. It returns that leader.
	CatchUp(ctx context.Context) (leader meta.BrokerID, ok bool)
	// AddReaders changes the number of readers that keep the shard from hibernating.
	AddReaders(n int32)
	// Lead makes the replica the leader again if it has stopped leading.
	Lead(ctx context.Context) error
	// State returns the replica's current state.
	State() State
	// Use is State for a read by a client, which postpones the shard's hibernation.
	Use() State
	// Wait implements [Cursor.Wait] and [Cursor.WaitOrClosed]. The shard does not hibernate during the call.
	Wait(ctx context.Context, above meta.Offset, orClosed bool) error

	// Unwritten returns the batches from an offset on, up to the commit LSN, that the replica
	// has in memory because its own log does not have them yet.
	Unwritten(from meta.Offset, commit meta.LSN) []entry.Entry
	// FindUnwritten returns the offset of the first such batch that was not appended before t.
	FindUnwritten(t meta.Micros, commit meta.LSN) (at meta.Offset, found bool)

	// Manifest returns a manifest that covers all entries that the log has dropped. It is nil
	// if nothing is archived.
	Manifest(ctx context.Context) (*tiering.Manifest, error)
	// RefreshManifest finds the newest manifest in the bucket.
	RefreshManifest(ctx context.Context) (*tiering.Manifest, error)

	// ExplainLogError returns the error to report for a failed read of the log.
	ExplainLogError(number wal.ShardNumber, err error) error
	// ExplainArchiveError returns the error to report for a read of the archive that has failed
	// or, if err is nil, has found no batch. It returns nil if the offset is not archived.
	ExplainArchiveError(ctx context.Context, from meta.Offset, err error) error
}

// State is the state of a replica at one instant.
type State struct {
	Ends
	// Err says why the replica cannot be read any more. It is nil while it can.
	Err error

	Transactions *participant.State

	Epoch meta.Epoch  // the highest epoch that the replica has promised; a leader's own
	Next  meta.Offset // the offset after the replica's last record, committed or not

	Number    wal.ShardNumber // the shard's number in the log; 0 if the log has nothing of it
	Last      meta.LSN        // the replica's last entry
	Commit    meta.LSN        // the last committed entry
	Droppable meta.LSN        // the log may have dropped the entries below this one

	Archived     meta.Offset // archive marks cover the records below this offset
	ArchivedEnd  meta.LSN    // archive marks cover the entries below this LSN
	PendingMarks bool        // the manifest of an archive mark is not confirmed yet
	Uncompacted  bool        // the archive is known to keep the batches as the log had them
}

// Log is the part of a [wal.Log] that a cursor reads.
type Log interface {
	ReadOn(n wal.ShardNumber, from meta.LSN, maxBytes int, c *wal.Cursor) ([]entry.Entry, error)
	ReadDropped(n wal.ShardNumber, from meta.Offset, maxBytes int, room func(int) []byte) []entry.Entry
	Peek(n wal.ShardNumber, o meta.Offset) (first meta.LSN, payloadBytes int)
	FindOffset(n wal.ShardNumber, o meta.Offset) (lsn meta.LSN, found bool, err error)
	FindTime(n wal.ShardNumber, t meta.Micros) (lsn meta.LSN, found bool, err error)
}

// Catalog is the part of a [catalog.Catalog] that a detached cursor reads.
type Catalog interface {
	Stream(ctx context.Context, name meta.StreamName) (catalog.StreamRow, error)
	Shard(ctx context.Context, id meta.ShardID) (catalog.ShardRow, error)
}
