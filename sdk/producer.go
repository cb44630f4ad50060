package sdk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Compression is how batches are packed.
type Compression = batch.Compression

// What producers write.
const (
	NoCompression = batch.None
	Zstd          = batch.Zstd
)

// ProducerOptions say how a producer batches and retries. The zero value is good
// for most.
type ProducerOptions struct {
	// Incarnation, unless 0, is the only incarnation of the stream to append to; when
	// it is deleted, appends fail with [ErrStreamDeleted]. With 0 the stream's name is
	// meant: records that the deleted incarnation certainly did not take go to the one
	// that has its name then.
	Incarnation uint64
	// Compression of batches. Default none.
	Compression Compression
	// BatchBytes is the size, uncompressed, at which a batch is sent: 1 KiB to 4 MiB.
	// Default 256 KiB. A larger record makes a batch of its own.
	BatchBytes int
	// Linger is how long a batch may wait for more records while others are on their
	// way. When none are, it is sent at once. Default 5 ms.
	Linger time.Duration
	// MaxBuffered bounds the bytes of records, over all shards, that were accepted and
	// not yet acknowledged; above it Append waits. At least 8 MiB, default 64 MiB.
	MaxBuffered int64
	// MaxInFlight bounds the batches on their way to a shard, 1 to 32. Default 32.
	MaxInFlight int
	// DeliveryTimeout bounds the time from accepting a record to its answer. Default
	// none: tries for ever.
	DeliveryTimeout time.Duration
	// Ack is what to wait for. Default quorum.
	Ack Ack
	// NotIdempotent sends batches without a producer id, and each only once: when a
	// connection breaks, what was on its way fails with an unknown outcome. It is
	// implied by [AckNone] and [AckLeader].
	NotIdempotent bool
	// FenceToken goes with each append, unless nil.
	FenceToken *string
	// IdleTimeout is how long a session without records is kept open. Default 1 min.
	IdleTimeout time.Duration
	// Shard, unless nil, is the shard that receives every record, whatever its key.
	Shard *uint32
	// Partitioner chooses the shard of each record when Shard is nil. Default [ByKey].
	Partitioner Partitioner
}

func (o ProducerOptions) withDefaults() ProducerOptions {
	if o.BatchBytes == 0 {
		o.BatchBytes = 256 << 10
	}
	if o.Linger == 0 {
		o.Linger = 5 * time.Millisecond
	}
	if o.MaxBuffered == 0 {
		o.MaxBuffered = 64 << 20
	}
	if o.MaxInFlight == 0 {
		o.MaxInFlight = maxInFlight
	}
	if o.IdleTimeout <= 0 {
		o.IdleTimeout = time.Minute
	}
	if o.Ack == AckNone || o.Ack == AckLeader {
		o.NotIdempotent = true
	}
	if o.Shard != nil {
		o.Shard = new(*o.Shard) // the caller may reuse its variable
	}
	return o
}

func (o ProducerOptions) validate() error {
	const op = "producer options"
	switch {
	case o.BatchBytes < 1<<10 || o.BatchBytes > batch.MaxBatch:
		return invalidf(op, "BatchBytes is %d: it must be from %d to %d", o.BatchBytes, 1<<10, batch.MaxBatch)
	case o.MaxBuffered < minBuffered:
		return invalidf(op, "MaxBuffered is %d: it must be at least %d", o.MaxBuffered, minBuffered)
	case o.MaxInFlight < 1 || o.MaxInFlight > maxInFlight:
		return invalidf(op, "MaxInFlight is %d: it must be from 1 to %d", o.MaxInFlight, maxInFlight)
	case o.Compression != NoCompression && o.Compression != Zstd:
		return invalidf(op, "Compression is %s: it must be NoCompression or Zstd", o.Compression)
	case o.Linger < 0 || o.DeliveryTimeout < 0:
		return invalidf(op, "Linger and DeliveryTimeout must not be negative")
	case o.Partitioner > ByRecordShard:
		return invalidf(op, "Partitioner is %d: it must be ByKey, RoundRobin or ByRecordShard", o.Partitioner)
	case o.Shard != nil && o.Partitioner != ByKey:
		return invalidf(op, "Shard and Partitioner are both set: set only one")
	}
	return nil
}

const (
	maxInFlight = 32      // batches that a shard remembers of a producer
	minBuffered = 8 << 20 // room for the largest batch and the next
	perRecord   = 64      // what a record costs beside its bytes
)

// Producer appends records to a stream, batched and pipelined. Records of one
// shard are stored in the order in which Append was called.
//
// When an append fails for good, those accepted after it for the same shard and
// not yet acknowledged fail too, with [ErrAborted]: nothing is stored behind a gap
// that the caller does not know of. Appends after that start afresh.
//
// When the stream gains shards, the producer learns of it with an acknowledgement, and divides
// later records among all shards. It stores them after the earlier records of their keys.
type Producer struct {
	client *Client
	stream string
	o      ProducerOptions
	bad    error // what is wrong with the options
	credit *semaphore.Weighted
	ctx    context.Context // ends when Close gives up, or with the client
	cancel context.CancelCauseFunc
	done   sync.WaitGroup // lanes

	divided atomic.Uint32 // The number of lanes among which the last key was divided.
	silent  atomic.Bool   // A session has ended for lack of records since the last answer, so the number may be old.

	mu       sync.Mutex
	closed   bool
	lanes    []*lane // by shard; nil until the number of shards is known
	layout   *layout // of lanes
	opening  chan struct{}
	all      []*lane // of this and of earlier numbers of shards
	sticky   uint32  // shard of the last record whose key did not decide it
	stickied int     // records it got
}

// Producer makes a producer for a stream. At most one ProducerOptions is looked at;
// options that are out of range are reported by the first append.
func (c *Client) Producer(stream string, options ...ProducerOptions) *Producer {
	var o ProducerOptions
	if len(options) > 0 {
		o = options[0]
	}
	o = o.withDefaults()
	p := &Producer{client: c, stream: stream, o: o, bad: o.validate(), credit: semaphore.NewWeighted(o.MaxBuffered)}
	p.ctx, p.cancel = context.WithCancelCause(c.ctx)
	return p
}

func (p *Producer) op() string { return "append to " + p.stream }

// Append stores one record and returns its place once it is acknowledged. ctx bounds
// the wait only: a record that was accepted is delivered even when ctx ends, and the
// error says [AppliedUnknown] then.
func (p *Producer) Append(ctx context.Context, r Record) (Position, error) {
	type answer struct {
		at  Position
		err error
	}
	answers := make(chan answer, 1)
	err := p.AppendAsync(ctx, r, func(at Position, err error) { answers <- answer{at, err} })
	if err != nil {
		return Position{}, err
	}
	select {
	case a := <-answers:
		return a.at, a.err
	case <-ctx.Done():
		return Position{}, &Error{Op: p.op(), Err: fmt.Errorf("stopped waiting for the acknowledgement: %w", p.explain(context.Cause(ctx)))}
	}
}

// AppendAsync accepts one record and calls done with its place or an error, once.
// The record's bytes are copied. It waits while [ProducerOptions.MaxBuffered] is
// reached; when ctx ends meanwhile, nothing is accepted and done is not called.
//
// Calls of done come from the client's goroutines, for each shard in order; they must neither
// block, which would hold up its other producers too, nor append. With a nil done, a failure is reported by the next
// Flush or Close.
func (p *Producer) AppendAsync(ctx context.Context, r Record, done func(Position, error)) error {
	if p.bad != nil {
		return p.bad
	}
	e := encodable(&r)
	cost := int64(batchSize(&e)) + perRecord
	if len(r.Value) > batch.MaxBatch || cost > batch.MaxBatch {
		return invalidf(p.op(), "the record takes %d bytes with its key and headers, but the maximum is %d: split it into smaller records", cost-perRecord, batch.MaxBatch-perRecord)
	}
	if err := p.credit.Acquire(ctx, cost); err != nil {
		return &Error{Op: p.op(), Applied: AppliedNo, Err: fmt.Errorf("stopped waiting for space in the producer's buffer: %w", p.explain(context.Cause(ctx)))}
	}
	var since time.Time
	for recounted := false; ; {
		lanes, err := p.open(ctx, &since)
		if err == nil && r.Key != nil && p.o.Partitioner == ByKey && p.o.Shard == nil {
			err = p.prepareForKey(ctx, lanes)
		}
		var l *lane
		if err == nil {
			// Unless the number of shards was just asked for, the stream may have gained this one.
			if l, err = p.choose(lanes, &r); err != nil && since.IsZero() && !recounted {
				p.recount(ctx, lanes[0])
				recounted = true
				continue
			}
		}
		if err == nil {
			if err = l.add(&e, cost, since, done); err == nil {
				return nil
			}
		}
		if !errors.Is(err, errRetired) {
			p.credit.Release(cost)
			return err
		}
	}
}

// explain adds to the end of a wait why records are not being delivered, if a shard retries.
func (p *Producer) explain(cause error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lanes {
		if e := l.trouble.Load(); e != nil {
			return expiredAfter(cause, e)
		}
	}
	return cause
}

func batchSize(r *batch.Record) int {
	var b batch.Builder
	return b.SizeWith(r)
}

// open returns the lanes, and asks for the number of shards first if need be. One
// caller asks, the others wait for it. That counts towards the delivery timeout: since is
// set to when it began, unless it is set already.
func (p *Producer) open(ctx context.Context, since *time.Time) ([]*lane, error) {
	for {
		p.mu.Lock()
		if p.closed {
			p.mu.Unlock()
			return nil, &Error{Op: p.op(), Applied: AppliedNo, Err: ErrClosed}
		}
		if p.lanes != nil {
			lanes := p.lanes
			p.mu.Unlock()
			return lanes, nil
		}
		wait := p.opening
		if wait == nil {
			p.opening = make(chan struct{})
		}
		p.mu.Unlock()
		if since.IsZero() {
			*since = time.Now()
		}
		if wait == nil {
			opened, err := p.ask(ctx, *since)
			p.mu.Lock()
			close(p.opening)
			p.opening = nil
			if err == nil && !p.closed {
				p.makeLanes(opened)
			}
			p.mu.Unlock()
			if err != nil {
				return nil, err
			}
			continue
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, &Error{Op: p.op(), Applied: AppliedNo, Err: context.Cause(ctx)}
		}
	}
}

func (p *Producer) makeLanes(opened *varvev1.AppendSessionOpened) {
	p.layout = &layout{incarnation: opened.GetIncarnation(), generation: generationOf(opened.GetLineage()), cluster: p.client.directory.name()}
	p.addLanes(p.layout, max(1, opened.GetShards()))
	p.sticky = rand.Uint32N(p.layout.shards)
}

// ask opens a session for nothing but to learn the number of shards.
func (p *Producer) ask(ctx context.Context, since time.Time) (*varvev1.AppendSessionOpened, error) {
	if p.o.DeliveryTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, since.Add(p.o.DeliveryTimeout), ErrDeliveryTimeout)
		defer cancel()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(p.ctx, func() { cancel(ErrClosed) })()
	r := p.client.newRoute()
	for ctx.Err() == nil {
		s, err := p.dial(ctx, r, time.Time{}, 0, p.o.Incarnation)
		switch {
		case err == nil:
			s.close()
			return s.opened, nil
		case ctx.Err() != nil:
			r.leave(err)
		case err.Retryable:
			_ = r.failed(ctx, err) // the loop looks at ctx
		default:
			return nil, err
		}
	}
	return nil, r.expired(p.op(), AppliedNo, context.Cause(ctx)) // no record was sent
}

// forget makes the next append ask for the number of shards again.
func (p *Producer) forget(l *lane) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if int(l.shard) < len(p.lanes) && p.lanes[l.shard] == l {
		for _, other := range p.lanes {
			other.retire()
		}
		p.lanes, p.layout = nil, nil
	}
}

// shut refuses further appends.
func (p *Producer) shut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}

// Flush sends what waits for more records, and returns when each record that was
// accepted before the call has its answer. The error is the first failure since the
// last Flush of a record appended without a callback, or that ctx ended.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	lanes := append([]*lane(nil), p.all...)
	p.mu.Unlock()
	if err := flushLanes(ctx, lanes); err != nil {
		return &Error{Op: p.op(), Err: fmt.Errorf("flush: %w", p.explain(err))}
	}
	return p.client.losses.takeFailure(p)
}

// Close refuses further appends, flushes, and ends the producer. When ctx ends
// first, what has no answer yet fails with [ErrClosed], each with what is known of
// its outcome. Close returns Flush's error, and only after all goroutines ended.
func (p *Producer) Close(ctx context.Context) error {
	p.shut()
	err := p.Flush(ctx)
	p.cancel(ErrClosed)
	p.done.Wait()
	if failure := p.client.losses.takeFailure(p); err == nil {
		err = failure
	}
	return err
}
