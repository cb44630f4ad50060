package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

// client is an idempotent producer session that retries until it is answered, and
// now and then does something else: a conditional append, a trim, a look at the end.
type client struct {
	w     *world
	id    int64
	truth *truth
	seq   int32
	value int
	open  []*op
	token string // the stream's fence token, when this client set it last, as far as it knows
	stop  bool
}

// op is a batch that somebody sent.
type op struct {
	name     string
	producer batch.Producer
	count    int
	expected *meta.Offset
	token    *string // the fence token that it names
	once     bool    // sent once: not applied is for good
	refused  bool    // for good
	acked    bool
	encoded  []byte

	lsn  meta.LSN // when it is committed
	at   meta.Offset
	time meta.Micros
}

// question is a proposal that has no answer yet.
type question struct {
	kind   replica.ProposeKind
	op     *op
	level  replica.Level
	tail   meta.Offset // what somebody had been told before it was asked
	stored bool        // it was committed by then
	client *client     // who sets a fence token
	token  string      // and which
	group  string      // whose position is committed, at tail
}

// ask proposes something to a host that holds a copy. The op is a batch's.
func (w *world) ask(h *host, p replica.Propose, o *op) *question {
	w.nextID++
	p.ID, p.Now = w.nextID, h.clock()
	q := &question{kind: p.Kind, level: p.Level, op: o, tail: h.copy.truth.tail, stored: o != nil && o.lsn != 0, token: p.Token, group: p.Group}
	if w.asked[p.ID] = q; p.Kind == replica.ProposeMembers {
		w.moves = append(w.moves, &move{id: p.ID, members: p.Members, host: h, life: h.life})
	}
	h.step(&p)
	return q
}

func (c *client) act() {
	w := c.w
	if i := w.cat.row.incarnation; i != 0 && (c.truth == nil || c.truth.shard.Incarnation < i) {
		c.truth, c.seq, c.open, c.token = w.truthOf(i), 0, nil, ""
	}
	leaders := make([]*host, 0, 8)
	for _, h := range w.hosts {
		if h.copy != nil && h.copy.truth == c.truth && h.copy.status.Role == replica.Leading && !h.full {
			leaders = append(leaders, h)
		}
	}
	if len(leaders) > 0 {
		c.send(leaders[w.rnd.IntN(len(leaders))])
	}
	w.after(w.between(ms, 30*ms), c.act)
}

func (c *client) send(h *host) {
	w := c.w
	c.open = slices.DeleteFunc(c.open, func(o *op) bool { return o.acked || o.refused })
	p := replica.Propose{Kind: replica.ProposeBatch}
	var o *op
	switch n := w.rnd.IntN(20); {
	case c.stop && len(c.open) == 0:
		return
	case c.stop: // in order, since any other batch is refused for its sequence gap
		o = c.open[0]
	case len(c.open) > 0 && n < 8, len(c.open) == 5: // again
		o = c.open[w.rnd.IntN(len(c.open))]
	case n < 14:
		o = c.make(batch.Producer{ID: c.id, Sequence: c.seq}, 1+w.rnd.IntN(2))
		c.seq = batch.NextSequence(c.seq, o.count)
		c.open = append(c.open, o)
		if n < 9 {
			p.Level = replica.Archive
		}
	case n < 16: // a condition, and a session of its own, so that it can be sent again
		o = c.make(batch.Producer{ID: int64(1000*(c.value+1)) + c.id}, 1)
		if c.open = append(c.open, o); c.token != "" && n < 15 {
			token := c.token
			o.token = &token
			break
		}
		o.expected = new(meta.Offset)
		*o.expected = c.truth.tail
	case n < 17: // the same without a session: sent once
		o = c.make(batch.NoProducer(), 1)
		o.once, o.expected = true, new(meta.Offset)
		*o.expected = c.truth.tail
	case n < 18:
		o = c.make(batch.NoProducer(), 1)
		p.Level = replica.Leader
	case n < 19:
		p.Kind, p.Start = replica.ProposeTrim, c.truth.tail/2
	case w.one(3):
		p.Kind, p.Group, p.Start = replica.ProposePosition, fmt.Sprint(c.id), c.truth.tail
	case w.one(2):
		c.value++
		p.Kind, p.Token = replica.ProposeFence, fmt.Sprintf("%d/%d", c.id, c.value)
	default:
		p.Kind = replica.CheckTail
	}
	if o != nil {
		p.Bytes, p.ExpectedOffset, p.FenceToken = slices.Clone(o.encoded), o.expected, o.token // the replica writes into the batch
	}
	if q := w.ask(h, p, o); p.Kind == replica.ProposeFence {
		q.client = c
	}
}

func (c *client) make(p batch.Producer, count int) *op {
	c.value++
	o := &op{name: fmt.Sprintf("%d/%d/%d", c.truth.shard.Incarnation, c.id, c.value), producer: p, count: count}
	o.encoded = o.encode()
	c.truth.ops[string(o.encoded[batch.HeaderSize:])] = o
	return o
}

// encode makes the batch.
func (o *op) encode() []byte {
	var codec batch.Codec
	records := make([]batch.Record, o.count)
	for i := range records {
		records[i] = batch.Record{Value: []byte(o.name), Time: 1}
	}
	b, err := codec.Encode(records, batch.None, o.producer)
	if err != nil {
		panic(err)
	}
	return b
}

// answered holds an answer against the truth at the moment when it leaves.
func (w *world) answered(c *held, a *replica.Answer) {
	q, t := w.asked[a.ID], c.truth
	if q == nil {
		w.violation("proposal %d is answered twice: %+v", a.ID, a)
	}
	delete(w.asked, a.ID)
	if q.kind == replica.ProposeMembers {
		w.move(a.ID).answered = true
		return
	}
	if a.Err != nil {
		w.refused(t, q, a)
		return
	}
	switch q.kind {
	case replica.ProposeBatch:
		if q.level == replica.Leader {
			return
		}
		if o := q.op; o.lsn == 0 || a.OffsetUnknown || o.at != a.First || o.time != a.Time || a.Next != a.First+meta.Offset(o.count) {
			w.violation("%s is answered with %+v, the truth is %+v", o.name, a, o)
		}
		if q.level == replica.Archive && a.Next > t.covered {
			w.violation("%s is said to be in the bucket, which holds what is below offset %d", q.op.name, t.covered)
		}
		q.op.acked = true
		w.report.Acked++
		t.tail = max(t.tail, a.Next)
	case replica.ProposeNote:
		if t.closeAcked = true; t.closedAt == 0 || !a.Closed || a.Tail != t.next {
			w.violation("a close is answered with %+v, but the committed close is at LSN %d, and the tail is %d", a, t.closedAt, t.next)
		}
	case replica.CheckTail:
		t.tells(q, a.Tail)
	case replica.ProposePosition:
		if at := c.r.Durable().Positions(q.group); len(at) != 1 || at[0].Offset < q.tail || at[0].Offset > t.next {
			w.violation("group %s committed offset %d, and is at %v of %d", q.group, q.tail, at, t.next)
		}
	case replica.ProposeFence:
		if q.client != nil && q.client.truth == t {
			q.client.token = q.token
		}
	}
}

// tells checks an end that a client is told: not lower than any was told before the
// question, and all below it committed.
func (t *truth) tells(q *question, tail meta.Offset) {
	if tail < q.tail || tail > t.next {
		t.w.violation("%s: the end is said to be offset %d: somebody had been told %d before, and %d is committed", t.shard, tail, q.tail, t.next)
	}
	t.tail = max(t.tail, tail)
}

func (w *world) refused(t *truth, q *question, a *replica.Answer) {
	w.report.Refused++
	w.note("refused: %v", a.Err)
	var condition *meta.ConditionFailed
	var gap *meta.SequenceGap
	o := q.op
	switch {
	case errors.As(a.Err, &condition):
		if o.refused = true; condition.Actual == *o.expected || q.stored {
			w.violation("%s, committed before it was asked: %v: %v", o.name, q.stored, a.Err)
		}
		t.tells(q, condition.Actual)
	case errors.As(a.Err, new(*meta.StreamClosed)):
		if o.refused = true; t.closedAt == 0 {
			w.violation("%s is refused before a close is committed: %v", o.name, a.Err)
		}
	case errors.Is(a.Err, meta.ErrFenced): // a token that was replaced never comes back
		if o.refused = true; t.token == *o.token || q.stored {
			w.violation("%s, committed before it was asked: %v, the token is %q: %v", o.name, q.stored, t.token, a.Err)
		}
	case errors.Is(a.Err, meta.ErrInvalid), errors.As(a.Err, &gap) && q.stored:
		w.violation("proposal %+v is refused: %v", q, a.Err)
	case o != nil && o.once:
		o.refused = a.Applied == replica.AppliedNo
	}
	if o != nil && o.refused && o.lsn != 0 {
		w.violation("%s is committed at LSN %d, and refused: %v", o.name, o.lsn, a.Err)
	}
}
