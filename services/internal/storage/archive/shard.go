package archive

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// Shard is a broker's replica of a shard, as far as archiving needs it.
type Shard interface {
	// ID returns the shard's id.
	ID() meta.ShardID
	// Status returns the shard's state. It does not allocate.
	Status() Status
	// StreamRow returns the stream's row as it was last read, or false if it never was.
	StreamRow() (catalog.StreamRow, bool)
	// Replica returns the replica's role and history. It costs more than Status.
	Replica() Replica
	// Seal returns the committed range that no archive mark covers, and the log's epochs.
	// It returns false if the range is empty.
	Seal() (replica.Seal, meta.Vector, bool)
	// Changes returns a channel that is closed when the commit index moves or the shard ends.
	Changes() <-chan struct{}
	// AwaitLogged waits until a committed entry can be read from this broker's log.
	AwaitLogged(ctx context.Context, lsn meta.LSN) error

	// Lead makes the replica the leader. If another broker leads, the error is a [meta.NotLeader].
	Lead(ctx context.Context) error
	// Propose appends a command of the given size and waits for its answer. After an error,
	// the answer's Applied field says whether the command may still take effect.
	Propose(ctx context.Context, p *replica.Propose, bytes int64) (replica.Answer, error)
	// Resign ends the replica's leadership.
	Resign(reason error)

	// Held returns the first record that a queue or a feed needs, as far as the shard knows them. It does no I/O.
	Held() Held
	// CompleteHolders makes the shard know all its queues and feeds. It precedes every removal of records.
	CompleteHolders(ctx context.Context) error
	// PassGaps moves the consumer groups over the offsets without readable records that a trim is about to remove.
	PassGaps(ctx context.Context, before meta.Offset) error

	// Idle reports whether no client has used the shard since the previous call, no reader
	// waits for it, and no other broker leads it.
	Idle() bool
	// HasPushJobs reports whether a push has unfinished jobs, for which nothing would wake the shard.
	HasPushJobs() bool
	// NextKeyExpiry returns when the first key of a table expires, or 0.
	NextKeyExpiry(ctx context.Context) (meta.Micros, error)
	// FinishingFeeds reports whether the shard's feeds will soon have its records. It then retires itself again.
	FinishingFeeds() bool
	// FeedBacklog returns the notes with which a shard whose epoch is closed must hibernate.
	FeedBacklog(ctx context.Context) ([]catalog.FeedBacklog, error)
	// Release removes the replica of a shard whose row says that it hibernates.
	Release(ctx context.Context, row catalog.ShardRow)
}

// Status is the state of a shard at one instant.
type Status struct {
	replica.View
	Gone    error             // why the shard has ended, or nil
	Number  wal.ShardNumber   // in the log; 0 if the log has nothing of the shard
	Lineage meta.Lineage      // of the log
	Row     Placement         // from the newest row that was read
	Visible replica.Committed // the part of the log that readers may see
	Readers int               // how many wait for new records

	Config catalog.StreamConfig // the settings in effect

	ConfirmedMark meta.LSN    // the mark whose manifest the log relies on, or 0
	ConfirmedNext meta.Offset // the offset at which that manifest ends
}

// Replica is the role and history of a shard's replica at one instant.
type Replica struct {
	replica.Status
	Following bool              // another broker is known to lead
	Pending   []replica.MarkRef // applied marks without a confirmed manifest, oldest first
	Vector    meta.Vector       // the epochs of the log
	Expiry    time.Duration     // after which an idle producer is forgotten

	LastMark    meta.LSN    // the newest mark in the log, committed or not
	WrittenMark meta.LSN    // the newest mark whose manifest the log knows to be written
	WrittenNext meta.Offset // the offset at which that manifest ends

	Corruption *Corruption // nil unless entries of the log are unreadable
}

// Corruption is a range of unreadable entries in the log.
type Corruption struct {
	First, Next meta.LSN
	Err         error // describes the corruption and what to do about it
}

// Placement is the part of a shard's catalog row that a broker keeps in memory.
type Placement struct {
	Lineage meta.Lineage
	Epoch   meta.Epoch
	Base    catalog.Base
	Members uint8
}

// PlacementOf returns the placement that a row describes.
func PlacementOf(row catalog.ShardRow) Placement {
	return Placement{row.Lineage, row.Epoch, row.Base, uint8(len(row.Members))}
}

// unarchived reports whether a log holds something that the bucket must get: records, a trim, a fence,
// a group's position, or a mark without its manifest. A shard is led for that reason alone.
func unarchived(v *replica.View) bool {
	return v.Marks > 0 || v.Next > v.Archived || v.Placed >= v.ArchivedEnd
}

// ledElsewhere reports whether an error says that another broker leads the shard.
func ledElsewhere(err error) bool {
	_, ok := errors.AsType[*meta.NotLeader](err)
	return ok
}
