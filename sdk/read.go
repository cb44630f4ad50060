package sdk

import (
	"context"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// ReadOption says where a read starts, and where it stops.
type ReadOption func(*reading)

// reading is what the options ask for.
type reading struct {
	stream      string
	shard       *uint32             // the shard that was named last
	shards      []uint32            // of all InShard options, sorted
	positions   map[uint32]Position // of FromPositions, by shard; nil without that option
	incarnation uint64
	lineage     uint64
	start       func(*varvev1.ReadRequest)
	offset      bool    // start is an offset
	last        *uint64 // start is so many before the tail
	relative    bool    // start is the tail, or depends on it
	clock       *readClock
	count       uint64
	counted     bool
	bytes       uint64
	until       time.Time
	untilOffset *uint64
	wait        time.Duration
	giveUp      time.Duration
	follow      bool
	clamp       bool
	relayed     bool
	reuse       bool
	finite      bool                 // end after the last record of a closed shard
	member      *varvev1.GroupReader // nil unless the read is that of a group
	progress    func(Position)
	bad         error
}

// FromStart reads from the first record that there is. This is the default.
func FromStart() ReadOption {
	return func(r *reading) {
		r.from(func(q *varvev1.ReadRequest) { q.Start = &varvev1.ReadRequest_FromStart{FromStart: true} })
	}
}

// FromTail reads what is appended from now on. A shard that cannot be
// opened at once begins, when it can, where its tail was at the start of the read. A shard with an
// open transaction begins at that transaction's first record.
func FromTail() ReadOption {
	return func(r *reading) {
		r.from(func(q *varvev1.ReadRequest) { q.Start = &varvev1.ReadRequest_FromTail{FromTail: true} })
		r.relative = true
	}
}

// FromOffset reads from an offset of one shard.
func FromOffset(offset uint64) ReadOption {
	return func(r *reading) {
		r.from(func(q *varvev1.ReadRequest) { q.Start = &varvev1.ReadRequest_Offset{Offset: offset} })
		r.offset = true
	}
}

// FromPosition reads from a position, that record included, and only in the
// incarnation and the lineage that the position belongs to. It reads only the position's
// shard; [FromPositions] resumes a read of all shards.
func FromPosition(at Position) ReadOption {
	return func(r *reading) {
		FromOffset(at.Offset)(r)
		r.shard, r.incarnation, r.lineage = &at.Shard, at.Incarnation, at.Lineage
	}
}

// FromTime reads from the first record whose append time is not before t.
func FromTime(t time.Time) ReadOption {
	return func(r *reading) {
		r.from(func(q *varvev1.ReadRequest) { q.Start = &varvev1.ReadRequest_Time{Time: timestamppb.New(t)} })
	}
}

// FromLast reads the last n records of each shard, and on from there.
func FromLast(n uint64) ReadOption {
	return func(r *reading) {
		r.from(func(q *varvev1.ReadRequest) { q.Start = &varvev1.ReadRequest_BeforeTail{BeforeTail: n} })
		r.last, r.relative = &n, true
	}
}

// InShard reads the given shard. Pass it several times to read several shards. Without it,
// all shards are read. The records of each shard arrive in order.
func InShard(shard uint32) ReadOption {
	return func(r *reading) {
		r.shard = &shard
		if i, found := slices.BinarySearch(r.shards, shard); !found {
			r.shards = slices.Insert(r.shards, i, shard)
		}
	}
}

// InIncarnation reads only that incarnation of the stream.
func InIncarnation(incarnation uint64) ReadOption {
	return func(r *reading) { r.incarnation = incarnation }
}

// Limit stops after n records.
func Limit(n uint64) ReadOption { return func(r *reading) { r.count, r.counted = n, true } }

// LimitBytes stops after about n bytes, as stored, of each shard.
func LimitBytes(n uint64) ReadOption { return func(r *reading) { r.bytes = max(1, n) } }

// Until stops before the first record whose append time is not before t.
func Until(t time.Time) ReadOption { return func(r *reading) { r.until = t } }

// UntilOffset stops before the record at an offset. Like [FromOffset], it needs a read of
// one shard. It waits for the transactions that are open below the offset, unless that is beyond the tail.
func UntilOffset(offset uint64) ReadOption { return func(r *reading) { r.untilOffset = &offset } }

// GiveUpAfter ends the read with the last error once so long has passed without an
// answer from the server, heartbeats included. Without it a read goes through
// everything that may pass, for ever.
func GiveUpAfter(d time.Duration) ReadOption {
	return func(r *reading) {
		if r.giveUp = d; d <= 0 {
			r.bad = invalidf("read", "GiveUpAfter is %s: it must be positive", d)
		}
	}
}

// Wait stays at the tail for so long after the last record, of any shard, before it stops.
// A reconnect does not start the wait again.
func Wait(d time.Duration) ReadOption {
	return func(r *reading) {
		if r.wait = d; d < 0 {
			r.bad = invalidf("read", "Wait is %s: it must not be negative", d)
		}
	}
}

// Follow stays at the tail until the stream is closed.
func Follow() ReadOption { return func(r *reading) { r.follow = true } }

// Clamp takes the tail for a start beyond it, and the start for one below it,
// instead of [ErrOffsetOutOfRange].
func Clamp() ReadOption { return func(r *reading) { r.clamp = true } }

// Relayed has the server send every record. Without it a long read fetches archived ones
// from object storage, which is quicker and costs the server less.
func Relayed() ReadOption { return func(r *reading) { r.relayed = true } }

// Reuse lets the client reuse a record's memory as soon as the next record is requested, so
// that a long read allocates little. Copy any record that you keep.
func Reuse() ReadOption { return func(r *reading) { r.reuse = true } }

// OnProgress calls f from time to time with the position at which the read continues, once every record before it
// has been yielded. Unlike [Record.NextPosition], it also passes aborted and purged records at the end of the shard.
// It needs one [InShard] or [FromPosition]. f runs in the goroutine that ranges over the records.
func OnProgress(f func(next Position)) ReadOption { return func(r *reading) { r.progress = f } }

func (r *reading) from(start func(*varvev1.ReadRequest)) {
	if r.start != nil {
		r.bad = invalidf("read", "more than one start option was given: pass only one, or use FromPositions to start each shard at its own position")
	}
	r.start = start
}

// Read yields the records of a stream. Those of one shard arrive in order, and those of
// different shards are interleaved. It starts at the first record and stops at the tail unless told otherwise.
//
// A read of all shards also reads those that the stream gains meanwhile.
// It ends without an error after the last record of a closed stream.
//
// Restarts, broken and half-open connections are gone through: it goes on behind the
// last record that was yielded. It stays with the incarnation that it found: when
// that is deleted or recreated the read ends with [ErrStreamDeleted], when its history
// is cut with [ErrRewound], when what comes next was trimmed with
// [ErrOffsetOutOfRange]. After an error the iteration ends. Records may be kept; their
// bytes are shared with the others of their batch.
func (c *Client) Read(ctx context.Context, stream string, options ...ReadOption) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		o := reading{stream: stream, finite: true, clock: &readClock{began: time.Now()}}
		for _, option := range options {
			option(&o)
		}
		if o.start == nil {
			FromStart()(&o)
		}
		if o.bad != nil {
			yield(Record{}, o.bad)
			return
		}
		if o.counted && o.count == 0 {
			return
		}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })()
		m := &merge{client: c, ctx: ctx, o: &o, yield: yield}
		if err := m.run(); err != nil {
			yield(Record{}, err)
		}
	}
}

// Tail yields what is appended from now on, until the stream is closed.
func (c *Client) Tail(ctx context.Context, stream string, options ...ReadOption) iter.Seq2[Record, error] {
	return c.Read(ctx, stream, append([]ReadOption{FromTail(), Follow()}, options...)...)
}
