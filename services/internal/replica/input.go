package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Input is one thing that happened to a replica: [*Assignment], [*Message],
// [Written], [Failed], [Tick], [Connected], [*Propose], [Outcome] or [Resign].
type Input interface{ input() }

func (*Assignment) input() {}
func (*Message) input()    {}
func (Written) input()     {}
func (Failed) input()      {}
func (Tick) input()        {}
func (Connected) input()   {}
func (*Propose) input()    {}
func (Outcome) input()     {}
func (Resign) input()      {}

// Assignment is the shard's catalog row as of one revision. The replica keeps
// the pointer's contents; the caller must not change them afterwards.
type Assignment struct {
	Revision uint64 // of the row; an older one than seen is ignored
	Shard    meta.ShardID
	Lineage  meta.Lineage
	Epoch    meta.Epoch     // 0: no grant yet
	Leader   meta.Member    // whom the epoch was granted to
	Boot     meta.BootNonce // and the boot of that broker
	Members  []meta.Member  // the replica set, verbatim from the row
	Level    uint16         // the cluster's format level, stamped into entries; 0 means entry.Level
	Instance uint64         // instance number for a copy that begins with this assignment
	Now      meta.Micros    // this broker's clock, for the opening entry
	Base     *Base          // the row's base; installed before anything else when the copy's log does not go on from it
	Reform   *Reform        // set by an abandon that re-forms the shard from copies
}

// Base is shard state at an LSN, installed whole: it replaces the copy's log and
// state and never lowers its promise. It comes from a manifest. One at LSN 0
// without State says, on an operator's word, that the lineage begins from nothing.
type Base struct {
	Lineage meta.Lineage // the manifest's; what is installed belongs to the row's
	LSN     meta.LSN     // the log goes on at LSN+1; not below the end of the mark's range
	Mark    meta.LSN     // the archive mark whose manifest it is; 0: it is a leader's, and the log that follows still holds the mark
	State   []byte       // the mark's State bytes: the fold to the end of its range
}

// Reform says that the next lineage goes on from the log of the one before, up
// to an entry. A copy that holds that entry keeps its log to there and counts.
type Reform struct {
	From  meta.Lineage
	Epoch meta.Epoch // of the last entry kept
	LSN   meta.LSN   // of the last entry kept
}

// Written says that every write up to Seq is durable by the broker's mode; by
// fsync for writes that ask for it.
type Written struct{ Seq uint64 }

// Failed says that a write or sync failed. The replica acknowledges nothing more, for good.
type Failed struct{ Err error }

// Tick is the passing of time: unanswered messages are sent again.
type Tick struct{ Now meta.Micros }

// Connected says what a broker is now, as the handshake of a connection to it told:
// what is believed of its copies under another storage id or boot is dropped, on an
// idle shard too.
type Connected struct {
	Peer meta.Member
	Boot meta.BootNonce
}

// Outcome is what became of a [Transaction]. A newer [Assignment] says the same, so
// it does not matter which of the two comes first.
type Outcome struct {
	ID       uint64
	Result   Result
	Revision uint64 // Landed, Lost: of the row as it is now, if that is still of the same epoch; else 0
	Err      error  // Lost: why; may be nil
}

// Result of a transaction.
type Result uint8

// The results. Lost says that it never happened and never will: a row that does not
// show it yet is no proof of that while its revision has not moved.
const (
	Unsettled Result = iota // it may have happened, or may yet
	Landed
	Lost
)

// Resign makes the replica give up leadership: whatever waits is answered.
// Reason (may be nil) is the error for proposals that were not appended.
type Resign struct{ Reason error }

// ProposeKind says what is proposed.
type ProposeKind uint8

// The proposals. All are answered exactly once, in [Ready.Answers].
const (
	ProposeBatch       ProposeKind = iota + 1 // append Bytes
	ProposeFence                              // set the fence token to Token (empty: take it away), Strict
	ProposeTrim                               // move the start offset up to Start
	ProposeMark                               // append the archive mark encoded in Bytes
	ProposeConfirm                            // the manifest of the mark at LSN is in the bucket
	ProposeClose                              // end appends in this epoch
	CheckTail                                 // where does the log end? linearizable
	ProposeMembers                            // make Members the replica set: one added, removed or replaced
	ProposePosition                           // set the position of Group to Start, or Forget it
	ProposeProgress                           // append the entry.QueuePayload in Bytes, if Lineage, Epoch and the queue's generation, LSN, are current
	ProposeNote                               // close the shard for good with Note, and without a batch
	ProposeTransaction                        // append the participant.Entry in Bytes, an end marker or a spill, if Lineage is current or 0
)

// Level is when an append is answered.
type Level uint8

// The acknowledgement levels. None and Leader are a hint only: an append with an
// expected offset, a fence token or a producer id is refused at them.
const (
	Quorum  Level = iota // a majority of the members has it (the default)
	None                 // as Leader; the caller does not wait for it
	Leader               // durable at the leader, by its mode
	Archive              // in the bucket, named by a written manifest
)

// Propose asks the leader for something. Only the fields of its kind matter.
type Propose struct {
	ID   uint64 // chosen by the caller, not 0, unique among what is unanswered
	Kind ProposeKind
	Now  meta.Micros // the leader's clock

	// Batch: a Kafka record batch that passed batch.Check. The replica writes base
	// offset and leader epoch into it and keeps it until the write is durable.
	// Mark: the encoded entry.MarkPayload.
	Bytes []byte

	ExpectedOffset *meta.Offset // Batch: refuse unless the next offset is this one; Position: unless the group's position is, 0 for none
	FenceToken     *string      // Batch, Fence, Trim: refuse unless the token is this one
	Level          Level        // Batch
	Producers      int          // Batch: most producers in the client table, for one that is not in it; 0: bounded by bytes alone

	// Note, unless nil, is checked and stored atomically with a Batch. It needs format level 2. The
	// replica ignores its WithBatch. A [ProposeNote] also takes the conditions and the level of a Batch.
	Note *entry.NotePayload

	// Relaxed judges a Batch by Kafka's rules for producers; see the package's documentation. It needs
	// format level 2, because it may append an [entry.Evict].
	Relaxed bool
	// Follows says that an earlier batch of a Relaxed producer may not have been stored. If the
	// producer is unknown, this batch is refused instead of becoming its first.
	Follows bool
	// NoteEviction sets [entry.EvictPayload.NoteTime] if a Relaxed batch evicts. It needs format level 4.
	NoteEviction bool
	// NotBefore, unless it is 0, is a time before which the Batch was never sent. An unknown producer is
	// refused if the shard may have stored the batch since then and forgotten it.
	NotBefore meta.Micros
	// VerifiedTime, unless it is 0, lets a Batch evict the producers that have expired by that time. It needs format level 4.
	VerifiedTime meta.Micros
	// Inherited is the offset below which the records come from earlier lineages. A producer whose last batch
	// is among them may skip sequences, unless Follows is set.
	Inherited meta.Offset

	// Transactional says that a Batch belongs to the open transaction of its producer.
	Transactional bool
	// Begin, unless nil, opens the transaction of such a Batch or of a Position, if it is not open yet.
	Begin *participant.Marker

	// Passive is for the driver. It does not count such a CheckTail as a use of the shard, and does
	// not archive such a Trim ahead of time.
	Passive bool
	// KeepJobs ends a Trim at the shard's [JobHold] if that comes before Start.
	KeepJobs bool
	// Crowded refuses a Batch of a new producer and a Position of a new group, because the states of
	// the broker's shards take too much of its log. A Relaxed producer replaces a silent one if it can.
	Crowded bool
	// KeepCancelled makes a Position that resets a queue keep its cancellations. It needs the feature "safe-defaults".
	KeepCancelled bool
	// Internal says that the position is one of the brokers; see [entry.InternalGroup].
	Internal bool
	// SliceDue is [entry.ConfirmPayload.SliceDue] for a Confirm.
	SliceDue bool

	Token  string      // Fence
	Strict bool        // Fence
	Epoch  meta.Epoch  // Mark: refuse in another epoch, where its object may be swept; 0: whichever it is
	Start  meta.Offset // Trim; Position: the next offset that the group wants
	LSN    meta.LSN    // Confirm: the mark's LSN

	Group   string        // Position
	Rewind  bool          // Position: also where that is further back
	Forget  bool          // Position: the group has none any more
	Lineage meta.Lineage  // Position, Confirm: refuse in another one, where offsets may mean other records; 0: whichever it is
	Detail  *CommitDetail // Position: may be nil

	Members []meta.Member // Members: the whole set that is wanted; this copy stays in it
}
