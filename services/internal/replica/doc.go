// Package replica is the replica of one shard: a pure state machine, with no
// goroutine, clock, file, socket or random number of its own. A broker, a
// simulator and an explorer drive the same code.
//
//	assignment, message, written(seq), failed,              writes       (for the WAL, in order)
//	tick(now), connected, propose, outcome, -> Step ->      messages     (each after the write it names is durable)
//	resign                                                  answers      (each proposal's, exactly once)
//	                                                        committed    (what readers may see)
//	                                                        transaction  (on the shard's catalog row)
//
// A [Replica] is not safe for concurrent use; whoever drives it gives it one input
// at a time and carries out what comes out before the next. Slices in a [Ready]
// live until the next Step. The bytes of a batch are kept, with base offset and
// leader epoch written into them, until their write is durable.
//
// # What survives and what a crash drops
//
// [Durable] is the fold of the records that were given to the WAL, in order. The
// live replica and a replay change it through the same [Durable.Apply], so the same
// records and the same commit mark give the same bytes. All else (role, tenure,
// what is believed of other copies, unanswered proposals) is gone after a crash.
//
//	    log start                    commit mark                 end
//	        |                             |                       |
//	. . . . +-----------------------------+-----------------------+
//	        |   State: point, vector,     |  overlay: one item an |  tail: the point
//	        |   marks, client table       |  entry, not folded    |  at the end
//
// The client table, marks and vector are folded up to the commit mark only. What
// lies above is an overlay: a commit folds it, a truncation drops it, and a
// checkpoint keeps it apart. Checks look at the end, overlay included. The small
// part of the state, the point, is kept for the end as well.
//
// The commit mark itself goes into the log with state records (promises, and every
// 1024 commits), so a replayed copy knows an earlier mark than the live one did,
// never a later one.
//
// # A leadership
//
// One member goes the same way as three:
//
//	Following --granted to this boot--> Promising   own promise, durable
//	                                    Fencing     Fence to every member; a majority promises
//	                                    Copying     truncate to the best log's divergence, copy the rest
//	                                    Opening     the opening entry, not durable here yet
//	                                    Leading     it is; serving once it is committed
//	any of them --a higher epoch, another assignment, resign--> Following
//	any of them --something that must not be--> Stopped    data is kept
//	any of them --a write failed--> Poisoned               for good
//
// A follower promises, durably, before it answers a fence; is measured by the
// leader's vector (Reconcile), which is the only message that ever cuts a log, and
// only one that has not adopted the epoch; then takes entries that fit exactly. It
// has adopted the epoch when it holds the opening entry durably: only then does it
// count, believe commit marks, or confirm. What a majority of adopters holds at or
// past the opening entry is committed.
//
// A leader's message names the follower's boot and instance; an answer names its
// sender's. What comes from or is meant for another boot or instance is passed
// over. A [Message] of entries names a range; the driver attaches the bytes, any
// run from its start, and the receiver's core gets decoded entries.
//
// # A copy that is far behind, or new
//
// What a written manifest names may have left the log. A copy that ends below that,
// or whose history has no epoch in common any more, is sent the base: the entry of the
// newest archive mark whose manifest is written. It still stands in the log and carries
// the state just below its range's end:
//
//	leader  . . . . . . [end of the mark's range ......... mark ........... end]
//	base                |state up to here                      in the entry itself
//	copy    [..old..]   [end of the mark's range ......... mark ........... end]
//
// The copy takes it whole, in one record, and is sent the log from there. A copy that
// loses entries by that is a stranger until it holds all that the leader had when it
// was measured anew. A candidate asks the best copy for its base in the same way.
//
// # Members
//
// Only the leader changes them, one at a time, for a [ProposeMembers]:
//
//	learner     the newcomer promises, is reconciled and copied to; it has no vote
//	level       a majority of the next set, and the newcomer, answered just now and hold
//	            everything up to the opening entry and the commit mark
//	open        the [Transaction] is out: commits and confirmations need majorities of both sets
//	settled     an [Outcome], or a row of a later revision, says which set it is
//
// A newcomer may have been a member before, whose broker is about to forget that copy.
// It counts once it is a [Replica.Learner], which is not forgotten while the epoch lasts.
//
// A newcomer need not be level where the copy that it replaces is out of reach. A
// change that is not open gives way to the next proposal. A member that came back
// under another storage id is a newcomer like any other: somebody has to propose it.
//
// # Answers
//
// Checks run in this order, at the end of the log: duplicate, final close and note, fence token,
// expected offset. An answer leaves once all that it was computed from is committed, in an
// epoch whose opening entry is; a refusal and a CheckTail of several members also
// after a round of confirmations that began after they came. Neither is given after the
// epoch's close, since the shard may have woken elsewhere. Refusals that depend
// on nothing in the log (a malformed batch, no leader) leave at once. When a tenure
// ends, everything that waits is answered: unknown for what stands in the log.
// A duplicate also needs a round, which begins once its first copy is committed (duplicate.go).
//
// # The client table
//
// Per producer: its newest epoch, and of its last 32 batches first sequence, count,
// checksum, offset and append time. A resend is a duplicate only if count and
// checksum are the same; a sequence is never reused for other content. The table
// is bounded in bytes, so that it fits an archive mark: from Limits.TableSoft on,
// producers that are not in it are refused; from TableHard on, also those whose
// window still grows; a proposal may name a stream's own bound on the number of
// producers. Only a relaxed batch evicts for space. Silent producers leave after
// Config.Expiry of log age, which counts each step between append times as at most
// 60 s; expiry is looked at 128 times in that period, at batches and commands alike,
// so that it is a function of the log alone. The expiry is stored when the shard is
// formed. Where the log age falls behind, the leader evicts them by [Propose.VerifiedTime].
//
// A proposal that is [Propose.Relaxed] follows Kafka's rules instead:
//
//   - A retry matches on epoch, first sequence and count, whatever its checksum.
//   - An unknown producer may begin at any sequence. A batch from before the remembered ones may
//     therefore never have been stored, and is refused as a gap.
//   - A full table refuses no producer. The leader first appends an [entry.Evict], which every
//     replica folds alike: the producers whose last batch has the lowest offset leave. Relaxed
//     batches keep a sixteenth of the table free for producers that cannot evict.
//
// The state records the time of the newest batch that an eviction has forgotten. If that is after
// [Propose.NotBefore], the batch of an unknown producer may be a retry, and is refused with an unknown outcome.
//
// The rules decide only what the leader appends. The fold does not know which rules a batch met.
//
// # Notes
//
// An [entry.Note] carries what an append changes besides the records: the request of a writer (a
// producer of the Durable Streams protocol), the stream sequence, and the final close of the shard.
// The leader appends the note and its batch in one step. The note takes effect only when the very
// next entry is a batch. If the batch is lost with its leader, the next entry opens an epoch and the
// note is void. The two are therefore atomic wherever the log is cut, and a batch keeps its format.
// A final close without records is a note that takes effect by itself.
//
// The state has the epoch and the last sequence of the 2048 writers that appended last, and in a short
// form those of the [earlierWriters] that they displaced. After the final close,
// only batches are refused: trims, positions and marks go on.
//
// # Positions of groups
//
// How far each group has read stands in the same table: the next offset that it wants,
// at most the log's next one. A position goes forward only, unless a rewind is asked for;
// it never expires and holds no record back. A shard keeps at most 4096 groups in
// Limits.Groups bytes, a budget that is separate from that of the producers.
//
// With format level 2, a position may carry a stamp, a metadata string and a leader epoch. A
// commit with a lower stamp than the one held is refused. A group may instead be a queue: it then
// has ranges of done and failed records above its position, and the position moves when the
// record at it is done or trimmed. Leases are not part of the state; see package queue. A group
// that uses none of this is written as at level 1.
//
// # Transactions
//
// Package participant folds the entries of transactions. The leader takes a transactional batch only while
// its transaction is open, and no other batch of that producer meanwhile. It does not forget such a producer,
// and does not close its epoch. A group has at most one position that waits for a transaction. Until that
// ends, only commits with a sequence, which orders them, can change the group.
//
// # Archive marks
//
// [Replica.Seal] gives the committed range from the archived end to the commit
// mark, with the state encoded at that very moment: nothing is folded twice. A range
// that has to end earlier is sealed with [Refold]: the archiver reads the entries
// of the range anyway, and the fold is a pure function of them. A mark applies
// only if its start is the archived end and its parent the newest applied mark, as
// of its place in the log. The confirmation moves the droppable LSN. The fold treats a
// mark with a slice like one with a segment: both give the offset at which their records end.
//
// After a base, the archived end is where the log begins.
//
// # Formats
//
// All numbers are little-endian. State, in archive marks, manifests and checkpoints:
//
//	"vST1" | u16 version: 4 with notes, else 3 with a position of level 2, else 2 with positions, else 1
//	u64 LSN | u64 epoch | u64 next offset | u64 start offset | u64 append time (us)
//	u64 log age (us) | u64 expiry (us) | u64 closed epoch
//	u64 archived end | u64 archived offset | u64 newest mark
//	u64 confirmed mark | u64 droppable LSN | u64 confirmed offset
//	u8 strict | u16 length, fence token
//	u32 count | count x (u64 epoch, u64 LSN)                                      vector
//	u32 count | count x (u64 LSN, u64 end, u64 parent, u64 next, u64 start)       unconfirmed marks
//	u32 count | count x client, by producer id
//	client: u64 id | u16 epoch | u64 log age | u8 n | n x (u32 sequence, u32 count, u32 crc, u64 offset, u64 time)
//	version 2: u64 LSN of the newest | u32 count | count x (u16 length, group | u64 offset | u64 time), by group
//	version 3: the same, but each position is u8 0 | the form of version 2, or
//	  u8 1 | entry.GroupPayload | for a queue: u64 generation | u64 removed | entry.AppendRanges
//	version 4: notes | u16 version that the state would have without them | the positions of that version
//	notes: u8 waiting | if so, entry.NotePayload | u16 length, stream sequence | u64 LSN of the final close
//	  entry.Writer that closed | u32 count | count x (entry.Writer | u64 LSN), by id
//
// After an eviction of format level 4, u16 6 | u64 time of the newest evicted batch precede the version.
// With transactions, u16 5 precedes all that, and participant.State follows at the end.
//
// Durable, a shard's section in a checkpoint:
//
//	"vDU1" | u16 version = 1 | u16 length, state record | u64 log start | State
//	u32 count | count x item, in order; LSN and offset follow from the one before
//	item: u8 kind | u64 epoch | u64 time | by kind:
//	  batch    u32 count | u32 crc | u64 producer | u16 producer epoch | u32 sequence
//	  fence    u8 strict | u16 length, token
//	  trim     u64 start
//	  mark     u64 start | u64 end | u64 parent | u64 start offset | u64 next offset
//	  confirm  u64 mark
//	  position u16 length, group | u8 forget | u64 offset
//	  group, queue, evict, note, transaction: the entry's payload
//	  open, close: nothing
//
// State record:
//
//	u8 version = 1 | u8 stranger | u8 broken | u64 lineage | u64 instance | u64 promise | u64 commit mark | u64 expiry
//
// Base record:
//
//	u8 version = 1 | u8 stranger | u64 lineage | u64 instance | u64 mark | u32 length, State
//
// Message, between copies; its entries travel beside it, encoded as the log has them:
//
//	u8 version = 1 | u8 kind | u8 stranger | u8 adopted
//	member from | member to; a member is u16 length, broker | 16 bytes storage id
//	u16 length, namespace | u16 length, name | u32 shard | u64 incarnation | u64 lineage | u64 epoch
//	u64 boot | u64 to boot | u64 instance | u64 stamp
//	u64 previous epoch | u64 previous LSN | u64 first | u64 last | u64 commit | u64 floor | u64 round
//	u64 held incarnation | u64 held lineage | u64 held promise
//	u32 count | count x (u64 epoch, u64 LSN)                                      vector
package replica
