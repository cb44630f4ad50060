package check

import (
	"fmt"
	"math"
	"time"
)

// Log names what has one order: a shard of one incarnation of a stream.
type Log struct {
	Stream      string
	Incarnation uint64
	Shard       uint32
}

func (l Log) String() string {
	return fmt.Sprintf("%s shard %d of incarnation %d", l.Stream, l.Shard, l.Incarnation)
}

// Outcome is what a client knows of an append.
type Outcome uint8

const (
	Unknown Outcome = iota // stored once, or not at all
	Refused                // certainly not stored
	Acked                  // stored
)

// Anywhere is the offset of an acknowledged append that was not told its place.
const Anywhere = math.MaxUint64

// Append is one record that a client gave to the service. Times count from any moment
// that all clients share.
type Append struct {
	Client   int    // its acknowledged records of a log keep the order in which they stand here
	Value    string // unique in the history
	Outcome  Outcome
	Called   time.Duration
	Returned time.Duration // of no meaning when the outcome is unknown

	Log    Log    // where it is, when Acked; else where it was to go, incarnation 0 meaning any
	Offset uint64 // when Acked

	// Expected, unless nil, is the only offset that it could get. When it was refused
	// for that, Next is the next offset, as the answer says.
	Expected *uint64
	Next     uint64

	Token string // the fence token that it carried; "" for none
}

// Fence is one attempt to set a log's fence token. It takes no offset.
type Fence struct {
	Client           int
	Log              Log
	Token            string
	Outcome          Outcome
	Called, Returned time.Duration
	Next             uint64 // the next offset when it took effect, when Acked
}

// Tail is one answer of CheckTail.
type Tail struct {
	Log              Log
	Called, Returned time.Duration
	Next             uint64 // the next offset
}

// Read is what one reader saw of a log, as it came.
type Read struct {
	Log     Log
	Records []Record
	// Final says that it began at offset 0 and ended at the tail after all else was
	// over: what is not in it is not in the log.
	Final bool
}

// Record is one record that a reader saw.
type Record struct {
	Offset uint64
	Value  string
}

// History is what clients saw.
type History struct {
	Appends []Append
	Fences  []Fence
	Tails   []Tail
	Reads   []Read
}

// Add takes over another client's history.
func (h *History) Add(other History) {
	h.Appends = append(h.Appends, other.Appends...)
	h.Fences = append(h.Fences, other.Fences...)
	h.Tails = append(h.Tails, other.Tails...)
	h.Reads = append(h.Reads, other.Reads...)
}
