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

// Append is one batch for the end of a shard.
type Append struct {
	// Batch is a Kafka record batch that passed batch.Check. The broker writes base
	// offset and leader epoch into it and owns it from then on.
	Batch          []byte
	ExpectedOffset *meta.Offset // refuse unless this is the next offset
	FenceToken     *string      // refuse unless this is the fence token
	Level          replica.Level
	// Patience bounds a wait for leadership or for room in the log; it is asked only
	// when there is one. Nil: the caller's context alone does.
	Patience func(context.Context) (context.Context, context.CancelFunc)
	// NoWait makes [ErrWouldWait] of any such wait.
	NoWait bool
	// Pool, unless nil, may be given the memory of Batch, up to its capacity, once nothing needs it.
	Pool *batch.Pool
	// Memory, unless nil, is the buffer that Batch lies in. The broker holds it for as long as it
	// needs the batch. Set at most one of Pool and Memory.
	Memory *batch.Shared
	// Via, unless nil, spares looking the shard up.
	Via *Shortcut
	// Relaxed and Follows are those of [replica.Propose]. Relaxed needs catalog.FeatureKafka.
	Relaxed, Follows bool
	// NotBefore is that of [replica.Propose].
	NotBefore meta.Micros
	// Admitted says that [Broker.AdmitSession] has admitted its session.
	Admitted bool
	// Resume lets a producer continue although a restore or an abandon has lost its last batches.
	Resume bool
	// Transactional and Begin are those of [replica.Propose]. They need catalog.FeatureTransactions.
	Transactional bool
	Begin         *participant.Marker
	// Note, unless nil, is stored atomically with the batch. It needs catalog.FeatureHTTP. If it closes
	// the shard, Batch may be empty.
	Note *entry.NotePayload
	// Guard, unless nil, may refuse the batch at the last moment. It is called under the shard's lock,
	// after the answers of all earlier leaderships, and must not block.
	Guard func() error

	term     *Term       // The term that makes this append; its hold does not apply to it.
	verified meta.Micros // See [replica.Propose.VerifiedTime]. Only the first batch of a producer has it.
}

// logBytes returns the most bytes that the append adds to the log, without the header of its entry.
func (a *Append) logBytes() int64 {
	n := int64(len(a.Batch))
	if a.Relaxed {
		n += entry.HeaderSize + entry.EvictSize
	}
	if a.verified != 0 {
		n += entry.HeaderSize + entry.EvictSize
	}
	if a.Begin != nil {
		n += entry.HeaderSize + participant.MarkerSize
	}
	if a.Note != nil {
		n += entry.HeaderSize + int64(a.Note.Size())
	}
	return n
}

func (a *Append) kind() replica.ProposeKind {
	if a.Note != nil && len(a.Batch) == 0 {
		return replica.ProposeNote
	}
	return replica.ProposeBatch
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
