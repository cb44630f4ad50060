package model

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// appended is an append, with what its client knows of it.
type appended struct {
	*write
	place
	span
	client   int
	outcome  check.Outcome
	expected *uint64
	actual   uint64    // The tail that a failed condition has reported.
	decision *decision // Of its transaction, or nil.
}

// decision is the end of a transaction.
type decision struct {
	span
	commit bool
}

// page is what a reader was told of a range of offsets.
type page struct {
	place
	span
	from, next uint64
	records    []record
}

type trim struct {
	place
	span
	offset uint64
}

// newJobs returns a write whose records may have a key or a delay, which matter to the queue.
func (c *client) newJobs(p place, via protocol) *write {
	w := c.newWrite(p.number, via, oneOf(c.run, 1, 1, 3))
	w.key, w.sent = oneOf(c.run, nil, nil, []byte("x"), []byte("y"), []byte("z")), time.Now()
	if c.oneIn(8) {
		w.delay = oneOf(c.run, time.Second, 3*time.Second)
	}
	return w
}

func (c *client) produce()          { c.produceTo(c.pickPlace(), false) }
func (c *client) produceToArchive() { c.produceTo(c.pickPlace(), true) }

// keepUploading begins a shard's next upload as soon as the last one has ended.
func (c *client) keepUploading(p place) {
	for !c.b.over.Load() {
		c.produceTo(p, true)
		c.pauseUpTo(50 * time.Millisecond)
	}
}

// produceTo appends the next batch of the client's producer, and sometimes repeats the one before.
func (c *client) produceTo(p place, archive bool) *appended {
	via, last := c.via(p.s.name, viaKafka, viaHTTP), c.producers[p]
	if last != nil {
		via = last.via
	} else if archive {
		via = viaConnect
	}
	w := c.newJobs(p, via)
	w.archive = archive
	if last != nil {
		w.producer, w.sequence = last.producer, last.sequence+int32(len(last.values))
	}
	a := c.record(p, w, func() {
		w.offset = hedged(c, func(r *run) uint64 {
			own := *w
			r.mustSend(p.s, &own)
			return own.offset
		})
	})
	if last != nil && c.oneIn(4) {
		c.repeat(p.s, last)
	}
	c.producers[p] = w
	return a
}

func (r *run) mustSend(s *stream, w *write) {
	if !r.send(s, w) {
		fail("the append of %v to %s is refused", w, s.name)
	}
}

// record notes an append that send gets acknowledged.
func (c *client) record(p place, w *write, send func()) *appended {
	a := &appended{write: w, place: p, span: c.b.timed(send), client: c.id, outcome: check.Acked}
	c.appends = append(c.appends, a)
	return a
}

// appendOnce appends without a producer, often at an expected offset. It cannot be repeated, so its
// outcome may stay unknown.
func (c *client) appendOnce() {
	p := c.pickPlace()
	w := c.newWrite(p.number, viaConnect, 1)
	request := &v1.AppendRequest{Stream: p.s.name, Shard: &p.number, Records: []*v1.Record{{Value: []byte(w.values[0])}}}
	if !c.oneIn(3) {
		request.ExpectedOffset = new(c.checkTail(p))
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	var answer *v1.AppendResponse
	var err error
	a := c.record(p, w, func() {
		answer, err = attempt[v1.AppendResponse](ctx, c.run, oneOf(c.run, c.target.brokers()...), request)
	})
	a.expected, w.offset = request.ExpectedOffset, answer.GetFirstOffset()
	switch detail := nodetest.Detail(err); {
	case err == nil:
	case detail.GetApplied() != v1.Applied_APPLIED_NO:
		a.outcome, a.returned, c.called[unknownOutcome] = check.Unknown, never, true
	case detail.GetConditionFailed() != nil:
		a.outcome, a.actual = check.Refused, detail.GetConditionFailed().GetActual()
	case detail.GetRetryable():
		a.outcome, a.expected = check.Refused, nil
	default:
		fail("the append {%v} is refused: %v", request, err)
	}
}

func (c *client) checkTail(p place) uint64 {
	var ends *v1.CheckTailResponse
	during := c.b.timed(func() { ends = c.ends(p.s, p.number) })
	c.sawEnds(p, during, ends)
	return ends.GetTail()
}

func (o *observations) sawEnds(p place, during span, ends *v1.CheckTailResponse) {
	o.tails = append(o.tails, check.Tail{Log: p.log(), Called: during.called, Returned: during.returned, Next: ends.GetTail() - p.former().tail()})
	o.saw(p.start(), during, ends.GetStartOffset())
}

// readPage reads near the tail.
func (c *client) readPage() {
	p := c.pickPlace()
	tail := c.checkTail(p)
	c.entry++
	c.readFrom(p, max(p.former().start, tail-min(tail, c.between(0, 12))), c.between(1, 20))
}

// readFrom returns nil if the offset was trimmed.
func (c *client) readFrom(p place, from, limit uint64) (answer *v1.ReadResponse) {
	request := &v1.ReadRequest{
		Stream: p.s.name, Shard: p.number, Start: &v1.ReadRequest_Offset{Offset: from}, MaxRecords: &limit,
		AllowGaps: !c.oneIn(4), StopAtTransaction: c.oneIn(2),
	}
	got := page{place: p, from: from}
	got.span = c.b.timed(func() { answer, _ = try[v1.ReadResponse](c.run, request, v1.Reason_REASON_OFFSET_OUT_OF_RANGE) })
	got.next, got.records = answer.GetNextOffset(), recordsOf(answer)
	if answer == nil {
		c.note(p.start(), got.span, "a read is out of range at", from, func(start any) (bool, any) { return start.(uint64) > from, start })
		return nil
	}
	c.pages = append(c.pages, got)
	return answer
}

// followLog follows all shards of a stream with the SDK.
func (c *client) followLog() {
	s, reader := oneOf(c.run, c.b.logs...), c.dialSDK(oneOf(c.run, "", "a", "b"))
	defer func() { _ = reader.Close() }()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c.b.running.Go(func() {
		defer cancel()
		for !c.b.over.Load() {
			time.Sleep(time.Second)
		}
	})
	next, began := map[place]uint64{}, c.b.now()
	for x, err := range reader.Read(ctx, s.name, sdk.FromStart(), sdk.Follow()) {
		if ctx.Err() != nil || c.b.trims && errors.Is(err, sdk.ErrOffsetOutOfRange) { // A trim can overtake the reader.
			return
		}
		must(err)
		p := place{s, x.Shard}
		records := []record{{x.Offset, string(x.Key), string(x.Value)}}
		c.pages = append(c.pages, page{p, span{began, c.b.now()}, next[p], x.Offset + 1, records})
		next[p] = x.Offset + 1
	}
}

// initializeTransactions runs before the faults, because a request that they delay would fence its own producer.
func (c *client) initializeTransactions() {
	s := c.b.logs[0]
	c.session = &transaction{namespace: s.namespace(), id: c.unique("client-"), via: c.via(s.name, viaConnect, viaKafka)}
	c.initialize(c.session)
}

func (c *client) runTransaction() { c.transactWith(func() {}) }

// transactWith appends to some shards, may write a key, calls more, and then commits or aborts.
func (c *client) transactWith(more func()) *decision {
	t, d, sequences := c.session, &decision{commit: !c.oneIn(3)}, map[place]int32{}
	send := func(p place, w *write) {
		w.transaction, w.sequence = t.producer, sequences[p]
		sequences[p] += int32(len(w.values))
		if t.via == viaKafka {
			c.produceIn(t, p.s, w)
		} else {
			c.mustSend(p.s, w)
		}
	}
	for range c.between(2, 3) {
		p := c.pickPlace()
		w := c.newJobs(p, t.via)
		c.record(p, w, func() { send(p, w) }).decision = d
		c.pauseUpTo(60 * time.Millisecond)
	}
	var put *write
	began := c.b.now()
	if c.b.table != nil && c.oneIn(4) {
		put = c.newKeyWrite(t.via)
		send(place{c.b.table, put.shard}, put)
	}
	more()
	d.span = c.b.timed(func() { t.producer = c.decide(t, d.commit) })
	if put != nil && d.commit {
		c.set(string(put.key), span{began, d.returned}, put.values[0])
	}
	return d
}
