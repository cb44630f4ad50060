package sdk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// reader reads one shard, session after session.
//
//	opening --(first page)--> reading --(stopped)--> over
//	   ^                        |
//	   +--(broke: pause)--------+--(refused)--> over, with an error
//	   |                        |
//	   +------- direct <--------+   a long way behind the tail: see direct.go
//
// Once a first page came, each session asks for the next offset within the
// incarnation and the lineage of that page.
type reader struct {
	client *Client
	o      *reading
	shard  uint32
	opened func(*varvev1.ReadResponse) error // on the first page, if not nil
	// counted, if not nil, is given the stream's number of shards before each page is taken.
	counted func(shards uint32) error
	// ordered, if not nil, is given that field of each page.
	ordered func(bool)
	each    func(*Record) error
	after   func() error // each batch, if not nil
	// progressed, if not nil, is called after a page if next has moved.
	progressed func() error
	// whole, if not nil, is given each uncompressed batch in place of its records.
	whole func(info batch.Info, at time.Time, data []byte) error

	resolved    bool // by a first page
	next        uint64
	reported    uint64 // next at the start, or at the last call of progressed
	resumed     bool   // the next page is the first of a session that named next and lineage
	incarnation uint64
	lineage     uint64
	count       uint64  // records so far
	bytes       uint64  // of batches so far
	late        bool    // it opened late, and has yet to find where the tail was before
	stable      *uint64 // where an open transaction began when it opened late, or nil
	heldBack    bool    // its UntilOffset lies behind a record of an open transaction, so it has to wait
	record      Record  // that each gets
	direct      direct
	heard       time.Time // when the server last answered
	refused     bool      // the last session got no further than its first page, perhaps on the broker in the client's zone
}

func (r *reader) op() string {
	return "read " + Shard{Stream: fullName(r.o.stream), Number: r.shard}.String()
}

// run reads until there is a reason to stop. The error is nil at the tail or at a
// limit; each's and opened's errors come back as they are.
func (r *reader) run(ctx context.Context) error {
	route := r.client.newRoute()
	r.heard = time.Now()
	for {
		done, err := r.session(ctx, route)
		if !done && err == nil && r.direct.found != nil {
			done, err = r.fetch(ctx, route.at)
			r.heard = time.Now()
		}
		if !done && err == nil {
			continue
		}
		if done || errors.Is(err, errStop) {
			return err
		}
		r.heldBack = false // The shard may have lost its open records. The next session says whether it has.
		e := errorOf(r.op(), err)
		e.Applied = AppliedNo // reading changes nothing
		if ctx.Err() != nil {
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				route.leave(e)
			}
			return route.expired(r.op(), AppliedNo, context.Cause(ctx))
		}
		if !e.Retryable {
			return e
		}
		if err := r.retry(ctx, route, e); err != nil {
			return err
		}
	}
}

// retry waits for the next try, or returns why there is none.
func (r *reader) retry(ctx context.Context, route *route, e *Error) error {
	pause := ctx
	if r.o.giveUp > 0 {
		if time.Since(r.heard) >= r.o.giveUp {
			route.leave(e)
			last := *route.reason
			return &last
		}
		var cancel context.CancelFunc
		pause, cancel = context.WithDeadline(ctx, r.heard.Add(r.o.giveUp))
		defer cancel()
	}
	_ = route.failed(pause, e) // a last try follows a pause that was cut short
	if ctx.Err() != nil {
		return route.expired(r.op(), AppliedNo, context.Cause(ctx))
	}
	if !r.resolved && route.pauses > 0 {
		r.o.clock.retried.Store(true)
	}
	return nil
}

func (r *reader) request() *varvev1.ReadSessionRequest {
	q := &varvev1.ReadRequest{
		Stream: fullName(r.o.stream), Shard: r.shard, Follow: r.follows(), Clamp: r.o.clamp,
		Incarnation: optional(r.o.incarnation), Lineage: optional(r.o.lineage), Format: varvev1.Format_FORMAT_BATCHES, AllowGaps: true,
		LargeBatches:   true,
		StopWhenClosed: r.o.finite,
		Reader:         r.o.member,
	}
	if r.incarnation != 0 {
		q.Incarnation = &r.incarnation
	}
	switch {
	case r.resolved:
		// Clamping again would skip, or repeat, in silence.
		q.Start, q.Lineage, q.Clamp = &varvev1.ReadRequest_Offset{Offset: r.next}, &r.lineage, false
		r.resumed = true
	case r.o.start != nil:
		r.o.start(q)
	}
	if r.o.counted {
		n := r.o.count - min(r.o.count, r.count)
		q.MaxRecords = &n
	}
	if r.o.bytes > 0 {
		n := r.o.bytes - min(r.o.bytes, r.bytes)
		q.MaxBytes = &n
	}
	if !r.o.until.IsZero() {
		q.Until = timestamppb.New(r.o.until)
	}
	if r.o.wait > 0 {
		q.Wait = durationpb.New(r.waitLeft())
	}
	return &varvev1.ReadSessionRequest{
		Read: q, Heartbeat: durationpb.New(r.heartbeat()), MaxShards: maxShards,
		Zone: r.client.options.Zone, Stay: r.refused,
	}
}

var errNoFirstPage = errors.New("the server ended the session without sending a response")

// session reads one session. done says that reading is over, well or not; neither that nor
// an error, that another session follows, after what was located has been fetched.
func (r *reader) session(ctx context.Context, route *route) (done bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The watch runs only while we wait for the server, not while the caller is slow.
	silence := r.silence(true)
	watch := newSilenceTimer(func() { cancel(errSilent) })
	watch.start(silence)
	defer watch.stop()
	opening, stop := context.WithTimeout(ctx, silence)
	server := route.server(opening)
	opened := server.watch(route.patience(opening), cancel)
	stop()
	defer opened()
	if r.late {
		err := r.rewind(ctx, server)
		if err != nil && !r.resolved {
			return false, r.why(ctx, err)
		}
		r.heard = time.Now()
		return err != nil, err
	}
	request, began := r.request(), time.Now()
	r.refused = r.resolved
	stream, err := r.openPages(watch.attach(ctx), server, request)
	if err != nil {
		return false, r.why(ctx, err)
	}
	defer func() {
		cancel(nil)
		_ = stream.Close()
	}()
	for first := true; ; first = false {
		ok := stream.Receive()
		watch.stop()
		opened()
		if !ok {
			break
		}
		route.answered()
		if !first { // A broker can send the first page and then find that only the leader has the records.
			r.refused = false
		}
		if done, err := r.page(stream.Msg().GetPage()); done || err != nil || r.late {
			return done, err
		}
		if !first || len(stream.Msg().GetPage().GetBatches()) > 0 { // each try may begin with a page that only says where the shard stands
			r.heard = time.Now()
			route.worked()
		}
		if r.far(stream.Msg().GetPage()) && r.locate(ctx, server) {
			return false, nil
		}
		watch.start(r.silence(false))
	}
	switch err = stream.Err(); {
	case err != nil:
		return false, r.why(ctx, err)
	case r.o.follow && r.o.until.IsZero(): // limits of count and size end it above
		return false, &Error{Op: r.op(), Retryable: true, Err: errors.New("the server ended the session")}
	case !r.resolved:
		return false, &Error{Op: r.op(), Retryable: true, Err: errNoFirstPage}
	case r.follows() && !request.GetRead().GetFollow():
		return false, nil
	}
	r.heard = time.Now()
	return !r.waitsOn(request.GetRead().GetWait().AsDuration(), time.Since(began)), nil
}

// why prefers our own reason for a cancelled session.
func (r *reader) why(ctx context.Context, err error) error {
	e := errorOf(r.op(), err)
	if errors.Is(context.Cause(ctx), errSilent) {
		return &Error{Op: r.op(), Retryable: true, Err: errSilent}
	}
	if e.Detail == nil && ctx.Err() == nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)) {
		e.Retryable = true
	}
	return e
}

// page takes one page. The first one binds the reader.
func (r *reader) page(p *varvev1.ReadResponse) (done bool, err error) {
	if p == nil {
		return false, nil
	}
	if !r.resolved {
		if r.openedLate(p) {
			r.late, r.incarnation = true, p.GetIncarnation()
			if p.GetUnstableAtTail() > 0 {
				r.stable = new(p.GetTail() - p.GetUnstableAtTail())
			}
			return false, nil
		}
		if err := r.bind(p, r.firstOf(p)); err != nil {
			return true, err
		}
	}
	if err := r.followLineage(p); err != nil {
		return false, err
	}
	if p.GetIncarnation() != r.incarnation || p.GetLineage() != r.lineage {
		return true, &Error{Op: r.op(), Applied: AppliedNo, Err: fmt.Errorf("%w: got records of incarnation %d, lineage %d; want incarnation %d, lineage %d",
			ErrStreamDeleted, p.GetIncarnation(), p.GetLineage(), r.incarnation, r.lineage)}
	}
	if r.ordered != nil {
		r.ordered(p.GetOrdered())
	}
	if r.counted != nil {
		if err := r.counted(p.GetShards()); err != nil {
			return true, err
		}
	}
	if len(p.GetBatches()) > 0 && r.next < p.GetOffset() && p.GetOffset() <= p.GetStartOffset() { // A trim has overtaken the session.
		if r.bytes > 0 { // The next session does not clamp, so the server reports which records are gone.
			return false, &Error{Op: r.op(), Retryable: true, Err: ErrOffsetOutOfRange}
		}
		r.next = p.GetOffset()
	}
	for _, b := range p.GetBatches() {
		if p.GetGaps() && p.GetOffset() <= r.next {
			r.next = max(r.next, b.GetBaseOffset())
		}
		if done, err := r.batch(b); done || err != nil {
			return done, err
		}
		r.spent(b.GetData())
	}
	// Batches that were asked for may have no record for us; commands take no offset.
	r.next = max(r.next, p.GetNextOffset())
	if r.progressed != nil && r.next > r.reported {
		r.reported = r.next
		if err := r.progressed(); err != nil {
			return true, err
		}
	}
	if until := r.o.untilOffset; until != nil && *until <= p.GetTail() && *until > p.GetTail()-p.GetUnstableAtTail() {
		r.heldBack = true
	}
	return r.atEnd(r.next) || r.o.finite && p.GetClosed() && r.next >= p.GetTail(), nil
}

// follows reports whether the reader's sessions wait at the end without a limit.
func (r *reader) follows() bool { return r.o.follow || r.heldBack }

// atEnd reports whether an offset is at or after the read's [UntilOffset].
func (r *reader) atEnd(offset uint64) bool {
	return r.o.untilOffset != nil && offset >= *r.o.untilOffset
}

// bind ties the reader to a page's incarnation and lineage, and to an offset.
func (r *reader) bind(p *varvev1.ReadResponse, next uint64) error {
	r.incarnation, r.lineage, r.next, r.resolved = p.GetIncarnation(), p.GetLineage(), next, true
	r.reported = next
	r.o.clock.touch()
	if r.opened != nil {
		return r.opened(p)
	}
	return nil
}

// spent takes memory whose records have been handed on.
func (r *reader) spent(b []byte) {
	if r.o.reuse && r.after == nil { // else they may be kept, or are on their way to the caller
		r.client.buffers.Put(b)
	}
}

// firstOf is where a first page begins: within or at its first batch, and not below
// what was asked for, also where the server doesn't say.
func (r *reader) firstOf(p *varvev1.ReadResponse) uint64 {
	if len(p.GetBatches()) == 0 {
		return p.GetNextOffset()
	}
	at := max(p.GetOffset(), p.GetBatches()[0].GetBaseOffset(), p.GetStartOffset())
	switch {
	case r.o.offset && !r.o.clamp:
		at = max(at, r.request().GetRead().GetOffset())
	case r.o.last != nil && p.GetOffset() < p.GetBatches()[0].GetBaseOffset():
		at = max(at, p.GetTail()-min(p.GetTail(), *r.o.last))
	}
	return at
}

// batch checks one batch, and hands on the records that were asked for.
func (r *reader) batch(b *varvev1.StoredBatch) (done bool, err error) {
	info, err := batch.Check(b.GetData())
	if err != nil {
		return true, &Error{Op: r.op(), Applied: AppliedNo, Err: fmt.Errorf("batch at offset %d: %w: %w", b.GetBaseOffset(), ErrCorrupt, err)}
	}
	if base := uint64(info.BaseOffset); base > r.next || base != b.GetBaseOffset() {
		return true, &Error{Op: r.op(), Applied: AppliedNo, Err: fmt.Errorf("%w: expected offset %d, but the server sent a batch at offset %d", ErrCorrupt, r.next, base)}
	}
	return r.records(&info, b.GetAppendTime().AsTime(), b.GetData())
}

// records hands on what was asked for of a batch that was checked.
func (r *reader) records(info *batch.Info, at time.Time, data []byte) (done bool, err error) {
	base, end := uint64(info.BaseOffset), uint64(info.NextOffset())
	if !r.o.until.IsZero() && !at.Before(r.o.until) {
		return true, nil
	}
	if end <= r.next {
		return false, nil // all of it came before
	}
	if r.whole != nil && info.Compression == batch.None {
		err := r.whole(*info, at, data)
		r.next, r.bytes = end, r.bytes+uint64(len(data))
		return err != nil, err
	}
	out, made := &r.record, info.FirstTime
	*out = Record{Time: time.UnixMilli(made), Shard: r.shard, AppendTime: at, Incarnation: r.incarnation, Lineage: r.lineage}
	if bad := r.client.codec.Each(data, func(rec *batch.Record) bool {
		if uint64(rec.Offset) < r.next {
			return true
		}
		if r.atEnd(uint64(rec.Offset)) {
			return false
		}
		if rec.Time != made {
			out.Time, made = time.UnixMilli(rec.Time), rec.Time
		}
		out.Key, out.Value, out.Headers, out.Offset = rec.Key, rec.Value, rec.Headers, uint64(rec.Offset)
		r.count++
		err = r.each(out)
		return err == nil
	}); bad != nil {
		err = &Error{Op: r.op(), Applied: AppliedNo, Err: fmt.Errorf("batch at offset %d: %w: %w", base, ErrCorrupt, bad)}
	}
	if err != nil {
		return true, err
	}
	r.next, r.bytes = end, r.bytes+uint64(len(data))
	if r.after != nil {
		if err := r.after(); err != nil {
			return true, err
		}
	}
	if r.o.wait > 0 {
		r.o.clock.touch()
	}
	if r.o.counted && r.count >= r.o.count || r.o.bytes > 0 && r.bytes >= r.o.bytes || r.atEnd(end) {
		return true, nil
	}
	return false, nil
}
