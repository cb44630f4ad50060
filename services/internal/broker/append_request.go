package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Append is one batch for the end of a shard. Most callers set only Batch and Level, because the
// zero value of each other part asks for nothing.
type Append struct {
	// Batch is a Kafka record batch that passed batch.Check. The broker writes the base offset and
	// the leader epoch into it, and owns it from then on.
	Batch []byte
	// Note, unless nil, is stored atomically with the batch. If it closes the shard, Batch may be empty.
	Note *entry.NotePayload
	// Level says where the batch must be stored before it is acknowledged.
	Level replica.Level

	Conditions Conditions
	Producer   ProducerRules
	Admission  Admission
	Memory     BatchMemory
}

// Conditions are what must be true of the shard at the moment when the batch gets its offset.
// If one of them is false, nothing is stored.
type Conditions struct {
	// ExpectedOffset, unless nil, must be the shard's next offset.
	ExpectedOffset *meta.Offset
	// FenceToken, unless nil, must be the shard's fence token.
	FenceToken *string
	// Guard, unless nil, refuses the batch by returning an error. It is called under the shard's
	// lock, after the answers of all earlier leaderships, and must not block.
	Guard func() error
}

// ProducerRules say how the shard judges the producer id, epoch and sequence in the batch's header.
// [replica.Propose] has the details of each rule.
type ProducerRules struct {
	// Relaxed applies Kafka's rules, under which an unknown producer may start at any sequence.
	Relaxed bool
	// Follows says that an earlier batch of a relaxed producer may not have been stored. If the
	// producer is unknown, this batch is refused instead of becoming its first.
	Follows bool
	// Resume lets a producer continue although a restore or an abandon has lost its last batches.
	Resume bool
	// NotBefore, unless it is 0, is a time before which the batch was never sent. An unknown
	// producer is refused if the shard may have stored the batch since then and forgotten it.
	NotBefore meta.Micros
	// Transactional says that the batch belongs to the open transaction of its producer.
	Transactional bool
	// Begin, unless nil, opens that transaction in the shard if it is not open yet.
	Begin *participant.Marker
}

// Admission says how an append finds its shard, and how long it waits for leadership and for space
// in the logs. With the zero value it waits until the caller's context ends.
type Admission struct {
	// NoWait returns [ErrWouldWait] instead of waiting.
	NoWait bool
	// Patience, unless nil, bounds the wait. It is called only if there is a wait, so that other
	// appends do not pay for a timer.
	Patience func(context.Context) (context.Context, context.CancelFunc)
	// Admitted says that [Broker.AdmitSession] has admitted the append's session, which may
	// therefore wake its shard while memory is short.
	Admitted bool
	// Via, unless nil, saves a session the lookup of its shard.
	Via *Shortcut

	// term is the term that makes this append, if one does. Its hold does not apply to the append.
	term *Term
}

// BatchMemory says who gets the memory of a batch back. Set at most one field. With neither, the
// memory is left to the garbage collector.
type BatchMemory struct {
	// Pool may be given the batch's memory, up to its capacity, once nothing needs it.
	Pool *batch.Pool
	// Shared is the buffer that the batch lies in. The broker holds it while it needs the batch.
	Shared *batch.Shared
}

// Shortcut remembers where appends to one shard go. The zero value is ready; not safe for
// concurrent use.
type Shortcut struct{ to *shard }

// serving returns a shard that is led here, else nil.
func (b *Broker) serving(id meta.ShardID, via *Shortcut) *shard {
	if via != nil && via.to != nil && via.to.serving.Load() {
		return via.to
	}
	s := b.shards.find(id)
	if s == nil || !s.serving.Load() {
		return nil
	}
	if via != nil {
		via.to = s
	}
	return s
}

// ErrWouldWait says that an append was not made, and its batch not touched, because it
// can't be taken at once.
var ErrWouldWait = errors.New("the append would have to wait")

// Result says where a batch is.
type Result struct {
	First, Next   meta.Offset
	Time          meta.Micros // append time; a duplicate's first one
	Start         meta.Offset // start offset when the answer left
	Tail          meta.Offset // committed end when the answer left
	Lineage       meta.Lineage
	Duplicate     bool   // stored before; the figures are the first answer's
	OffsetUnknown bool   // stored before, so long ago that the offsets are forgotten
	Closed        bool   // the shard takes no more records, so Tail is final
	WriterSeq     uint64 // the highest sequence of the writer that the note names
}
