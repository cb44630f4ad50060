package sdk

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// A read's start and its waits refer to the whole read, not to one session of one shard.

const (
	// promptOpen is how long after the start of a read a shard's tail is still taken for the
	// tail at that start.
	promptOpen = 500 * time.Millisecond
	// openTogether is how long a read from the tails of several shards holds back records
	// until all shards are open. It is also the clock difference between brokers up to which
	// a shard that opens even later misses nothing that follows the first record.
	openTogether = 10 * time.Second
)

// readClock is the time of one read, shared by its shards.
type readClock struct {
	began   time.Time
	retried atomic.Bool  // a shard did not open at the first try
	active  atomic.Int64 // when a shard last opened or delivered, in ns since began
}

func (c *readClock) touch() { c.active.Store(int64(time.Since(c.began))) }

// waitLeft is what remains of the read's [Wait].
func (r *reader) waitLeft() time.Duration {
	if !r.resolved {
		return r.o.wait
	}
	c := r.o.clock
	return max(0, r.o.wait-time.Since(c.began)+time.Duration(c.active.Load()))
}

// waitsOn reports whether a session that ended in order after being asked to wait so long
// has left some of the read's wait: it had a shorter one and records came, or other shards
// have had records.
func (r *reader) waitsOn(asked, lasted time.Duration) bool {
	limited := lasted < asked-asked/8 // it ended before its wait, so at a limit
	return r.o.wait > 0 && !r.o.follow && !limited && (asked < r.o.wait || r.after != nil) && r.waitLeft() > 0
}

// heartbeat is how often the server is asked to show that the session lives.
func (r *reader) heartbeat() time.Duration {
	beat := r.client.options.Heartbeat
	if r.o.giveUp > 0 {
		beat = min(beat, max(time.Second, r.o.giveUp/3))
	}
	return beat
}

// silence is how long a session may wait for the server's next message.
func (r *reader) silence(opening bool) time.Duration {
	beat := r.heartbeat()
	most, least := 3*beat, 2*beat
	if opening {
		most, least = max(most, r.client.options.ConnectTimeout), min(r.o.giveUp, time.Second)
	}
	if r.o.giveUp > 0 {
		most = min(most, max(least, r.o.giveUp-time.Since(r.heard)))
	}
	return most
}

// openedLate reports whether a first page begins at a tail that may have moved since the
// read began.
func (r *reader) openedLate(p *varvev1.ReadResponse) bool {
	clamped := r.o.offset && r.o.clamp && r.firstOf(p) < r.request().GetRead().GetOffset()
	return (r.o.relative || clamped) && (r.o.clock.retried.Load() || time.Since(r.o.clock.began) >= promptOpen)
}

// rewind binds a reader that opened late to where the shard's tail was when the read began.
func (r *reader) rewind(ctx context.Context, e *endpoint) error {
	call, info := connect.NewClientContext(ctx)
	sent := time.Now()
	t, err := e.streams.CheckTail(call, &varvev1.CheckTailRequest{Stream: fullName(r.o.stream), Incarnation: &r.incarnation, Shard: r.shard})
	if err != nil {
		return err
	}
	at := t.GetTail()
	since := r.o.clock.began.Add(clockOffset(info.ResponseHeader().Get("Date"), sent, time.Now()) + time.Microsecond)
	if last := t.GetLastAppendTime(); at > t.GetStartOffset() && (last == nil || !last.AsTime().Before(since)) {
		found, err := r.startOf(ctx, e, &varvev1.ReadRequest{Start: &varvev1.ReadRequest_Time{Time: timestamppb.New(since)}})
		if err != nil {
			return err
		}
		at = min(at, found.GetNextOffset())
	}
	if n := r.o.last; n != nil && 0 < *n && *n < at {
		// Only the server can count records across gaps. Those that arrive meanwhile move its answer.
		found, err := r.startOf(ctx, e, &varvev1.ReadRequest{Start: &varvev1.ReadRequest_BeforeTail{BeforeTail: *n + t.GetTail() - at}})
		if err != nil {
			return err
		}
		arrived := max(found.GetTail(), t.GetTail()) - t.GetTail()
		at = min(at-*n, found.GetNextOffset()-min(found.GetNextOffset(), arrived))
	} else if n != nil {
		at -= min(at, *n)
	} else if r.stable != nil {
		at = min(at, *r.stable)
	}
	r.late = false
	return r.bind(&varvev1.ReadResponse{Incarnation: t.GetIncarnation(), Lineage: t.GetLineage(), Shards: t.GetShards()}, max(at, t.GetStartOffset()))
}

// startOf returns the first page of a read of the reader's shard, which says where that read begins.
func (r *reader) startOf(ctx context.Context, e *endpoint, q *varvev1.ReadRequest) (*varvev1.ReadResponse, error) {
	q.Stream, q.Incarnation, q.Shard, q.MaxRecords = fullName(r.o.stream), &r.incarnation, r.shard, proto.Uint64(0)
	stream, err := e.scans.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: q, Heartbeat: durationpb.New(r.heartbeat()), MaxShards: maxShards})
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	if !stream.Receive() {
		return nil, errors.Join(errNoFirstPage, stream.Err())
	}
	return stream.Msg().GetPage(), nil
}

// clockOffset is how far a server's clock is ahead of ours, by the Date header of a response.
// The header counts whole seconds, so the offset is 0 where that fits it, and otherwise the
// least that does.
func clockOffset(date string, sent, received time.Time) time.Duration {
	at, err := http.ParseTime(date)
	if err != nil {
		return 0
	}
	least, most := at.Sub(received), at.Add(time.Second).Sub(sent)
	if least <= 0 && 0 <= most {
		return 0
	}
	return least
}
