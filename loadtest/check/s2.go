package check

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// Logs lists the logs that were read or have acknowledged an append, by stream,
// incarnation and shard.
func (h *History) Logs() []Log {
	logs := map[Log]bool{}
	for i := range h.Appends {
		if a := &h.Appends[i]; a.Outcome == Acked {
			logs[a.Log] = true
		}
	}
	for _, r := range h.Reads {
		logs[r.Log] = true
	}
	return slices.SortedFunc(maps.Keys(logs), compareLogs)
}

// WriteS2 writes the history of one log as the JSON lines that s2-porcupine reads
// (github.com/s2-streamstore/s2-verification): a Start and a Finish for each operation,
// in the order of time. The history must begin with an empty log.
//
//	append              an append of one record, known by the xxh3 of its value
//	fence               an append of no records that sets the token
//	unknown outcome     an indefinite failure, which finishes after every answer
//	failed condition    a definite failure, and a CheckTail for the offset that it was told
//	read from offset 0  its tail and the xxh3 chained over its records; the final one
//	                    comes last, others span the whole history
//	any other read      left out: the format cannot express it
//
// That checker's search grows exponentially with the number of unknown outcomes.
//
// It fails, before it writes anything, if an offset does not fit 32 bits: older versions
// of the checker would cut it short.
func (h *History) WriteS2(w io.Writer, log Log) error {
	x := &s2Export{h: h, log: log}
	x.appends()
	x.fences()
	x.observations()
	if x.highest > math.MaxUint32 {
		return fmt.Errorf("export %s: offset %d does not fit the format's 32 bits; export a shorter run", log, x.highest)
	}
	// At equal times starts come first: such operations overlap.
	events := slices.Concat(x.starts, x.finishes)
	slices.SortStableFunc(events, func(a, b s2Event) int { return cmp.Compare(a.at, b.at) })
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	for _, e := range events {
		if err := lines.Encode(e); err != nil {
			return fmt.Errorf("export %s: %w", log, err)
		}
	}
	return out.Flush()
}

// Moments for operations that have none of their own.
const (
	beforeAll    time.Duration = math.MinInt64
	afterAnswers time.Duration = math.MaxInt64 - 1
	afterAll     time.Duration = math.MaxInt64
)

// observer is the client of reads and tails, whose own the history does not name.
const observer = -1

type object = map[string]any

type s2Event struct {
	Event  object `json:"event"`
	Client int    `json:"client_id"`
	Op     int    `json:"op_id"`
	at     time.Duration
}

type s2Append struct {
	Records  int      `json:"num_records"`
	Hashes   []uint64 `json:"record_hashes"`
	SetToken *string  `json:"set_fencing_token"`
	Token    *string  `json:"fencing_token"`
	Expected *uint64  `json:"match_seq_num"`
}

// s2Export collects the events of one log.
type s2Export struct {
	h                *History
	log              Log
	starts, finishes []s2Event
	highest          uint64 // offset in any of them
}

func (x *s2Export) appends() {
	offsets := map[string]uint64{}
	for _, r := range x.h.Reads {
		if r.Log == x.log {
			for _, record := range r.Records {
				offsets[record.Value] = record.Offset
			}
		}
	}
	anyIncarnation := Log{Stream: x.log.Stream, Shard: x.log.Shard}
	for _, a := range x.h.Appends {
		offset, seen := offsets[a.Value]
		if a.Log != x.log && (a.Outcome == Acked || a.Log != anyIncarnation && !seen) {
			continue
		}
		if a.Outcome == Acked && a.Offset == Anywhere {
			a.Offset = offset
			if !seen { // the format has no success without a place
				a.Outcome = Unknown
			}
		}
		args := s2Append{Records: 1, Hashes: []uint64{xxh3.HashString(a.Value)}, Expected: a.Expected}
		if a.Token != "" {
			args.Token = &a.Token
		}
		x.append(a.Client, span{a.Called, a.Returned}, args, a.Outcome, a.Offset+1)
		if a.Expected != nil {
			x.offset(*a.Expected)
			if a.Outcome == Refused && a.Log == x.log {
				x.tail(span{a.Called, a.Returned}, a.Next)
			}
		}
	}
}

func (x *s2Export) fences() {
	for _, f := range x.h.Fences {
		if f.Log == x.log {
			x.append(f.Client, span{f.Called, f.Returned}, s2Append{Hashes: []uint64{}, SetToken: &f.Token}, f.Outcome, f.Next)
		}
	}
}

func (x *s2Export) observations() {
	for _, t := range x.h.Tails {
		if t.Log == x.log {
			x.tail(span{t.Called, t.Returned}, t.Next)
		}
	}
	for _, r := range x.h.Reads {
		at := span{afterAll, afterAll}
		if r.Log != x.log || !r.Final && (len(r.Records) == 0 || r.Records[0].Offset != 0) {
			continue
		} else if !r.Final {
			at = span{beforeAll, afterAnswers}
		}
		var hash, tail uint64
		for _, record := range r.Records {
			hash = xxh3.HashSeed(binary.LittleEndian.AppendUint64(nil, xxh3.HashString(record.Value)), hash)
			tail = record.Offset + 1
		}
		x.add(observer, at, "Read", object{"ReadSuccess": object{"tail": x.offset(tail), "stream_hash": hash}})
	}
}

func (x *s2Export) append(client int, at span, args s2Append, outcome Outcome, tail uint64) {
	var finish any
	switch outcome {
	case Acked:
		finish = object{"AppendSuccess": object{"tail": x.offset(tail)}}
	case Refused:
		finish = "AppendDefiniteFailure"
	default:
		finish, at.to = "AppendIndefiniteFailure", afterAnswers
	}
	x.add(client, at, object{"Append": args}, finish)
}

func (x *s2Export) tail(at span, next uint64) {
	x.add(observer, at, "CheckTail", object{"CheckTailSuccess": object{"tail": x.offset(next)}})
}

func (x *s2Export) add(client int, at span, start, finish any) {
	op, id := len(x.starts), client-observer // ids count from 0
	x.starts = append(x.starts, s2Event{object{"Start": start}, id, op, at.from})
	x.finishes = append(x.finishes, s2Event{object{"Finish": finish}, id, op, at.to})
}

// offset notes an offset that is written.
func (x *s2Export) offset(n uint64) uint64 {
	x.highest = max(x.highest, n)
	return n
}
