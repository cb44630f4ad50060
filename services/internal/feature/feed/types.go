package feed

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// Source is one history of a source's shard.
type Source struct {
	ID      meta.ShardID
	Lineage meta.Lineage
}

// Part stands for the offsets of a source from From up to Next. It is accepted or refused as a whole. If both
// are 0, it only asks where the source continues.
type Part struct {
	Source
	From, Next  meta.Offset
	FeedLineage meta.Lineage // To which Floor refers.
	Floor       meta.Offset  // No copy of an offset from From on precedes this offset of the feed.
	Copies      int
	Removed     uint64 // So many of the offsets were trimmed, compacted or given up.
	Deleted     bool   // The source is gone, so the offsets that have no copy yet are missed.
}

// Message is a request to the leader of a feed's shard. An empty one asks whether the shard accepts copies.
type Message struct {
	Feed    meta.ShardID
	Parts   []Part
	Batch   []byte // The copies of all parts.
	Archive bool   // The reply waits until the shard is archived up to its tail.
	// LatestDue is when the last of the delayed copies is due, or 0.
	LatestDue meta.Micros
}

// End describes a feed's shard. The zero value means that nothing is known.
type End struct {
	Lineage     meta.Lineage
	Start, Tail meta.Offset
	MaxValue    int
}

// Reply is the answer to a [Message]. All that it says is committed.
type Reply struct {
	End
	Next    []meta.Offset // For each part, where its source continues, or 0 if the part could not be judged.
	Failure string        // Why the last append failed, if that was recently.
	Indexed meta.Offset   // The index has every source with a copy from this offset on.
}

// State is the committed state of a shard.
type State struct {
	Lineage     meta.Lineage
	Start, Tail meta.Offset      // Tail is the stable offset.
	End         meta.Offset      // It also follows the records that wait for an open transaction.
	Archived    meta.Offset      // Earlier records may have left the log.
	Inherited   meta.Offset      // Earlier records were appended in earlier lineages.
	LastTime    meta.Micros      // No record is newer.
	Stored      replica.Position // The internal position that was asked for. Its group is empty if there is none.
	Deleted     bool
	// Stranded counts the offsets of a deleted shard that waited for an open transaction. Tail includes them.
	Stranded meta.Offset
}

// Shard is a replica during one leadership, or after its stream was deleted. It is comparable. Apart from
// Append, none of its methods counts as a use of the shard.
type Shard interface {
	// State does not block. It returns an error together with the state once the leadership has ended. The
	// name of the position may be empty.
	State(position string) (State, error)
	// Recovered returns the offset below which an undelete has brought the records back.
	Recovered(ctx context.Context) (meta.Offset, error)
	// Positions returns the names of the internal positions.
	Positions() []string
	// Store commits an internal position, or removes it if metadata is empty.
	Store(ctx context.Context, position string, offset meta.Offset, metadata string) error
	Open() *reader.Cursor
	// Append proposes a batch for an offset. Unless it returns an error, it calls done with the outcome.
	Append(ctx context.Context, batch []byte, at meta.Offset, done func(error)) error
	// Drain waits until the entries of the log are committed.
	Drain(ctx context.Context) error
	// Archive waits until the committed entries are in the bucket.
	Archive(ctx context.Context) error
}

// Replica is a source's shard on one broker.
type Replica struct {
	ID    meta.ShardID
	Shard Shard
	Unled bool // No running broker is known to lead it.
	// Waiting is about how many committed records cannot be read, because they follow an open transaction.
	Waiting uint64
}

// Limits are the settings of a feed that concern its copies.
type Limits struct {
	MaxValue  int
	Retention time.Duration // By age, or 0.
}

// Broker is the broker on which a [Service] runs.
type Broker interface {
	// Lead wakes a shard. The error is a [meta.NotLeader] if another broker leads it.
	Lead(ctx context.Context, id meta.ShardID) (Shard, error)
	// Hibernating returns the state of a shard that has no replicas, and nil for any other.
	Hibernating(ctx context.Context, id meta.ShardID, position string) (*State, error)
	// Continues reports whether two lineages of a shard have the same records below an offset.
	Continues(ctx context.Context, id meta.ShardID, earlier, current meta.Lineage, at meta.Offset) (bool, error)
	// Timeline returns the history of a shard's current lineage.
	Timeline(ctx context.Context, id meta.ShardID, current meta.Lineage) (meta.Timeline, error)
	// Examine calls [Service.Notify] for the shards of some namespaces that this broker leads, and finds leaders
	// for those others that may be behind.
	Examine(namespaces map[string]bool)
	// Held yields the shards of a namespace's sources of which this broker has a replica.
	Held(namespace string) iter.Seq[Replica]
	// Wake offers a task that wakes a shard to the broker's queue for those, as [job.Queue.Offer] does.
	Wake(ctx context.Context, key any, task job.Task) error
	// First reports whether this broker has the lowest id of those that run.
	First() bool
	// Now returns the append time that a record would get.
	Now() meta.Micros
	// Go runs a task among the broker's goroutines.
	Go(task func())
}

// Cluster is what a [Service] needs of the API.
type Cluster interface {
	// Send runs [Service.Receive] on the leader of the message's shard.
	Send(ctx context.Context, m Message) (Reply, error)
	// Admit charges bytes to the quotas of a feed's namespace, and returns the feed's limits.
	// Unless it fails, the caller must settle the charge.
	Admit(ctx context.Context, id meta.ShardID, bytes int) (_ Limits, settle func(stored int), _ error)
}
