package driver

import (
	"context"
	"math"
	"time"
)

// Client is one connection to a system. It is safe for concurrent use. What the system
// cannot do (shards, compression, an acknowledgement level) is refused with an error that
// wraps [errors.ErrUnsupported], never ignored.
type Client interface {
	// Create makes an empty stream, and returns when it takes records.
	Create(ctx context.Context, s Stream) error
	// Delete removes a stream. Its name may be used again at once.
	Delete(ctx context.Context, s Stream) error
	// Producer opens a producer. ctx bounds the opening only.
	Producer(ctx context.Context, s Stream, o ProducerOptions) (Producer, error)
	// Read calls each for every record of a stream from its start, one call at a time, in
	// the order of each shard, and never after it has returned. The value is valid during the
	// call only. With follow it goes on until ctx ends; without, it returns nil once it has
	// passed every record that was stored when it was called.
	Read(ctx context.Context, s Stream, follow bool, each func(at Position, value []byte)) error
	// Close ends the connection, after its producers and reads have ended.
	Close() error
}

// Stream describes a stream. It has as many copies as the system makes by itself.
type Stream struct {
	Name   string // lower-case letters, digits and hyphens
	Shards int    // at least 1
}

// Producer appends to one stream without waiting for answers. One goroutine uses it.
type Producer interface {
	// Send hands over records numbered first, first+1, ...; a producer's numbers count from 0
	// without gaps. They must go out without a further call. Each gets exactly one call of
	// [ProducerOptions.Answer], also one that could not be sent. The records' bytes are valid
	// until Send returns. It may wait for room, until ctx ends.
	Send(ctx context.Context, first uint64, records []Record)
	// Close ends the producer without waiting for answers; none comes after it has returned.
	// Records that are left without one count as [Unknown].
	Close() error
}

// ProducerOptions say how a producer sends. Zero values mean the client library's defaults.
type ProducerOptions struct {
	// Answer is told the outcome of record n: from any goroutine, also from within Send, and in
	// any order. It does not block.
	Answer func(n uint64, a Answer)
	// InFlight, at least 1, is the runner's window: record n is not sent before all up to
	// n-InFlight have their answers. So n%InFlight can index a ring.
	InFlight int

	Ack         string // "none", "leader", "quorum" or "archive"
	Compression string // "none" or "zstd"
	BatchBytes  int
	Linger      time.Duration
}

// Record is what is appended. The key, which may be nil, chooses the shard.
type Record struct{ Key, Value []byte }

// Position is the place of a stored record. An answer and a read give the same.
type Position struct {
	Shard  uint32
	Offset uint64 // rises within a shard; or NoOffset
}

// NoOffset stands for an offset that the system does not tell.
const NoOffset = math.MaxUint64

// Outcome is what a producer knows of a record.
type Outcome uint8

const (
	Unknown Outcome = iota // stored once, or not at all
	Refused                // certainly not stored
	Acked                  // stored
)

// Answer is what came of a record.
type Answer struct {
	Outcome Outcome
	At      Position // when Acked
	Err     error    // otherwise
}

// Tailer is a [Client] whose offsets count from 0 without gaps, and that tells the next one
// linearizably. A workload that records a history needs it.
type Tailer interface {
	Tail(ctx context.Context, s Stream, shard uint32) (next uint64, err error)
}

// Fencer is a [Tailer] with conditional appends and fence tokens, for streams of one shard.
// Its methods wait for the answer.
type Fencer interface {
	Tailer
	// AppendIf stores a value only at the expected offset and, unless token is empty, only
	// under that token. If the offset was wrong, At has the right one; after any other
	// failure, [NoOffset].
	AppendIf(ctx context.Context, s Stream, value []byte, expected uint64, token string) Answer
	// Fence sets the token. At has the next offset.
	Fence(ctx context.Context, s Stream, token string) Answer
}
