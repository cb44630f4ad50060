package queue

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/replica"
)

// The limits of requests and settings.
const (
	MaxRecords    = 1000 // The most records, receipts or dead letters in one request.
	MaxReason     = 1024 // The longest reason of a failure, in bytes.
	MaxWait       = time.Minute
	MaxDelay      = 7 * 24 * time.Hour
	MinLease      = 100 * time.Millisecond
	MaxLease      = 12 * time.Hour
	MaxAttempts   = 1000
	MaxUnfinished = 100_000

	// pageBytes is the size at which a read of a shard, a response and a batch of letters end.
	pageBytes = 1 << 20
	// ResponseMemory is what is reserved for a response before its records are read.
	ResponseMemory = budget.Copies * pageBytes
)

// Ref names a queue: a group on one incarnation of a stream.
type Ref struct {
	Stream      meta.StreamName
	Incarnation meta.Incarnation
	Shards      uint32
	Group       string
}

func (q Ref) String() string { return fmt.Sprintf("queue %s on stream %s", q.Group, q.Stream) }

func (q Ref) shard(n uint32) meta.ShardID {
	return meta.ShardID{Stream: q.Stream, Incarnation: q.Incarnation, Shard: n}
}

func (q Ref) notFound() error {
	return meta.Errorf(meta.ErrNotFound, "stream %s has no queue %q: a queue is created when it is configured or a worker first receives from it", q.Stream, q.Group)
}

// The shards of a queue's internal stream.
const (
	lettersShard  = 0
	redrivenShard = 1
	// InternalShards is the number of shards that [Host.DeadLetters] creates.
	InternalShards = 2
)

// Record is a record with its place in the source stream.
type Record struct {
	batch.Record
	Shard      uint32
	AppendTime meta.Micros
	// HeadersDropped says that the record has too many headers to be decoded. It is not delivered,
	// and becomes a dead letter without them.
	HeadersDropped bool
}

// Size returns about how much memory the record takes.
func (r *Record) Size() int { return 128 + 40*len(r.Headers) + r.Bytes() }

// Bytes returns the length of the key, the value and the headers.
func (r *Record) Bytes() int {
	n := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// Delivery is a leased record.
type Delivery struct {
	Record
	ID                string // The broker that hands the job to a worker or a push sets it.
	Receipt           Receipt
	Lease, JobTimeout time.Duration
	Alone             bool // The record may be crashing its workers, so the worker should hold no other lease meanwhile.
}

// Action is what a worker does with a leased record.
type Action uint8

// The actions. The numbers are sent between brokers.
const (
	Ack      Action = iota + 1 // The record is done.
	Nack                       // The attempt failed. The record is delivered again after the duration.
	Extend                     // The lease ends after the duration, or after the queue's lease if that is 0.
	Reject                     // The record becomes a dead letter at once.
	Release                    // The worker did not start on the record, so the attempt does not count.
	Postpone                   // The record is delivered again after the duration, and the attempt does not count.
)

// Settlement applies one action to some leases.
type Settlement struct {
	Action     Action
	Duration   time.Duration
	Reason     string // For Nack and Reject.
	Receipts   []Receipt
	UseBackoff Switch // For Nack, whether the queue's back-off replaces the duration. If it is 0, the longer one applies.
	// Unavailable says that a push's receiver has probably not run the job of a Nack, so the job is hardly the
	// cause of the failure. It is not sent between brokers.
	Unavailable bool
	// Unreachable says that there was not even a connection, so the job is certainly not the cause.
	Unreachable bool
}

// Term is the period for which a lane's memory is valid.
type Term struct {
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Epoch       meta.Epoch
	Generation  meta.LSN // See [replica.Queue.Generation]. It is 0 if the group is not a queue.
}

// State is the committed state of a group in one shard.
type State struct {
	Term
	Position    replica.Position // The zero value if the group has no position.
	Start, Tail meta.Offset
	Hidden      meta.Offset // So many offsets before Tail hold only open or aborted records. Only [Host.Peek] sets it.
	Unstable    meta.Offset // So many offsets before Tail cannot be read before a transaction ends. Likewise.
	Crowded     bool        // The shard has little space left for the state of its groups.
	Now         meta.Micros // The append time that a record would get.
}

// ownsLeases reports whether the stored leases of the queue were granted in this history of the shard.
func (st *State) ownsLeases() bool {
	jobs := &st.Position.Queue.Jobs
	return jobs.Incarnation == st.Incarnation && jobs.Lineage == st.Lineage
}

// NeedsLane reports whether a group is a queue with work that does not depend on its workers: leases to end, dead
// letters to store, or scheduled records to count again after a trim.
func NeedsLane(st *State) bool {
	q := st.Position.Queue
	return q != nil && (len(q.Schedule.Spans) > 0 && q.Schedule.Spans[0].First < st.Start || len(st.leases()) > 0 ||
		slices.ContainsFunc(q.Ranges, func(r entry.Range) bool { return r.Next > st.Start && isDying(r, q.Settings) }))
}

// Shard is a shard that this broker leads. It does not hibernate until it is closed.
type Shard interface {
	// State returns a group's state, and a channel that is closed at the next commit. It does not
	// block. It fails if the broker knows that it no longer leads the shard.
	State(group string) (State, <-chan struct{}, error)
	// Confirm returns nil if a majority of the replicas confirms the leadership after the call began.
	Confirm(ctx context.Context) error
	// Store commits a queue's progress, unless the term is over.
	Store(ctx context.Context, term Term, progress *entry.QueuePayload) error
	Close()
}

// Host is the broker and its cluster. The methods that take a shard fail with a
// [meta.NotLeader] if another broker leads it.
type Host interface {
	Lead(ctx context.Context, id meta.ShardID) (Shard, error)
	// Peek returns a group's state without its epoch and generation. It does not wake a hibernating shard.
	Peek(ctx context.Context, id meta.ShardID, group string) (State, error)
	// Queues returns the names of a shard's queues. It does not wake a hibernating shard.
	Queues(ctx context.Context, id meta.ShardID) ([]string, error)
	// Create makes a new group a queue, and does nothing if the group is a queue already. The error
	// is a [replica.WrongMode] if it is a consumer group.
	Create(ctx context.Context, id meta.ShardID, group string, s entry.QueueSettings) error
	Forget(ctx context.Context, id meta.ShardID, group string) error
	// Read returns records from an offset on, and the offset at which to continue. Offsets in
	// between that have no record were removed by compaction.
	Read(ctx context.Context, id meta.ShardID, from meta.Offset, maxBytes int) (Records, error)
	// FindTime returns the first offset whose append time is not before a time, or the tail.
	FindTime(ctx context.Context, id meta.ShardID, at meta.Micros) (meta.Offset, error)
	Append(ctx context.Context, id meta.ShardID, batch []byte) error
	// Archive returns when the records that were committed before the call are in the bucket.
	Archive(ctx context.Context, id meta.ShardID) error
	Trim(ctx context.Context, id meta.ShardID, before meta.Offset) error
	// MayRepeat reports whether a restore may set a queue back to before a time. That ends after a while in any case.
	MayRepeat(at meta.Micros) bool

	// Route runs [Service.Serve] on the leader of the call's shard. An error that says that the
	// shard's stream is gone matches [meta.ErrNotFound] or [meta.ErrDeleted].
	Route(ctx context.Context, c Call) (Reply[any], error)
	// DeadLetters returns shard 0 of a queue's internal stream. Unless create is set, a missing
	// stream is a [meta.ErrNotFound].
	DeadLetters(ctx context.Context, q Ref, create bool) (meta.ShardID, error)
	DeleteDeadLetters(ctx context.Context, q Ref) error
	// Growths returns the additions of shards to the stream of a shard, oldest first.
	Growths(ctx context.Context, id meta.ShardID) ([]Growth, error)
	// Feed returns nil unless a queue's stream is a feed.
	Feed(ctx context.Context, q Ref) (Feed, error)
	// Charge counts bytes toward what a queue's namespace stores, and fails if that exceeds its quota.
	Charge(ctx context.Context, q Ref, bytes int) (refund func(), _ error)
	// KeepInUse keeps a queue's stream from expiring while inUse reports true. It returns when ctx ends, or earlier.
	KeepInUse(ctx context.Context, q Ref, inUse func() bool)
	// Cluster returns the [meta.BranchLineage] of the cluster, which each restore changes.
	Cluster() meta.Lineage
	// Go runs a task until it returns. The task's context ends when the broker stops.
	Go(name string, task func(context.Context))
}

// Records are the records of a shard below Next.
type Records struct {
	List []Record
	Next meta.Offset
	// SkipAborted returns the first offset from one on that does not belong to an aborted transaction.
	SkipAborted func(meta.Offset) meta.Offset
}
