package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// acknowledgeGrace is how long an interrupted append waits for the records that it has read.
const acknowledgeGrace = 5 * time.Second

// appender appends the records of its input to a stream and counts the results.
type appender struct {
	stream  string
	options sdk.ProducerOptions
	input   *appendInput

	keepPositions bool

	mu        sync.Mutex
	stored    uint64
	uncertain uint64         // records that failed, but may have been stored
	failure   error          // the first one; later failures are its consequences
	shards    []shardOffsets // by shard number
	tail      *uint64        // of the shard after a conditional append
	failed    []int          // the lines whose records were not acknowledged
	positions []linePosition // only with keepPositions
}

// shardOffsets says where the records of one shard were stored. Records of other producers may
// lie between First and Next.
type shardOffsets struct {
	Shard   uint32 `json:"shard"`
	Records uint64 `json:"records"`
	First   uint64 `json:"first"`
	Next    uint64 `json:"next"`
}

// appendAll appends each record as soon as it is read, and waits for all acknowledgements. When
// the input turns invalid, the records before that line are still delivered.
func (a *appender) appendAll(ctx context.Context, c *sdk.Client) error {
	work, abort := withGrace(ctx, acknowledgeGrace)
	defer abort(nil)
	p := c.Producer(a.stream, a.options)
	// Connecting first separates errors about the stream from errors about one record.
	var connected bool
	var refused error
	connect := func(ctx context.Context) error {
		if !connected {
			connected = true
			_, refused = p.Shards(ctx)
		}
		return refused
	}
	err := a.input.feed(ctx, work, &valueLimit{client: c, stream: a.stream, open: connect}, func(r *sdk.Record) error {
		if err := connect(work); err != nil {
			return err
		}
		err := p.AppendAsync(work, *r, a.callback(abort))
		if err == nil {
			return nil
		}
		if e, ok := errors.AsType[*sdk.Error](err); ok && e.Is(sdk.ErrInvalid) && a.hasChosenShard(work, p) {
			return a.input.invalid(errors.New(e.Detail.GetMessage()))
		}
		return err
	})
	if closing := p.Close(work); err == nil {
		err = closing
	}
	return err
}

// hasChosenShard reports whether the stream has the shard of --shard, if that flag is set.
func (a *appender) hasChosenShard(ctx context.Context, p *sdk.Producer) bool {
	shards, err := p.Shards(ctx)
	return err == nil && (a.options.Shard == nil || *a.options.Shard < shards)
}

// appendBatch appends the whole input as one batch, if the shard's next offset is expected.
func (a *appender) appendBatch(ctx context.Context, c *sdk.Client, expected uint64) error {
	var records []sdk.Record
	size := 0
	err := a.input.feed(ctx, ctx, &valueLimit{client: c, stream: a.stream}, func(r *sdk.Record) error {
		if size += len(r.Key) + len(r.Value); size > batch.MaxBatch || len(records) == batch.MaxCount {
			return fmt.Errorf("--expected-offset appends one batch of at most %s and %s, and the input exceeds that at line %d: append it in parts",
				unit.Size(batch.MaxBatch), unit.Count(batch.MaxCount, "record"), a.input.decoder.Line())
		}
		records = append(records, cloneRecord(*r))
		return nil
	})
	if err == nil {
		err = context.Cause(ctx) // The signal may also have ended the program that wrote the input.
	}
	if err != nil {
		a.input.taken = 0
		return err
	}
	work, abort := withGrace(ctx, acknowledgeGrace)
	defer abort(nil)
	o := a.options
	work, cancel := (&remote{wait: o.DeliveryTimeout}).bounded(work)
	defer cancel()
	at, err := c.Append(work, a.stream, records, sdk.AppendOptions{
		Shard: o.Shard, ExpectedOffset: &expected, FenceToken: o.FenceToken, Ack: o.Ack, Compression: o.Compression, Idempotent: true,
	})
	a.count(0, at.Position, uint64(len(records)), err)
	a.tail = &at.Tail
	return err
}

func cloneRecord(r sdk.Record) sdk.Record {
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	return r
}

// withGrace returns a context that outlasts ctx by grace if a signal ends ctx, and otherwise ends
// with it.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelCauseFunc) {
	work, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if signalOf(ctx) != nil {
			select {
			case <-time.After(grace):
			case <-work.Done():
			}
		}
		cancel(context.Cause(ctx))
	})
	return work, func(cause error) {
		stop()
		cancel(cause)
	}
}

// count notes the result of n consecutive records. Line is 0 if they are the whole input.
func (a *appender) count(line int, at sdk.Position, n uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		if sdk.AppliedOf(err) == sdk.AppliedUnknown {
			a.uncertain += n
		}
		if line > 0 {
			a.failed = append(a.failed, line)
		}
		if a.failure == nil && !errors.Is(err, sdk.ErrClosed) {
			a.failure = err
		}
		return
	}
	for next := at; a.keepPositions && next.Offset < at.Offset+n; next.Offset++ {
		a.positions = append(a.positions, linePosition{line, formatJobPosition(next)})
	}
	// The report has no place for the offsets of several streams.
	if a.stored += n; at.Unknown || a.stream == "" {
		return
	}
	for len(a.shards) <= int(at.Shard) {
		a.shards = append(a.shards, shardOffsets{Shard: uint32(len(a.shards))})
	}
	s := &a.shards[at.Shard]
	if s.Records == 0 {
		s.First = at.Offset
	}
	s.Records, s.Next = s.Records+n, at.Offset+n
}

func (a *appender) progress() transferred {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := transferred{records: a.stored, bytes: a.input.bytes.Load()}
	if a.input.size > 0 {
		t.fraction = float64(a.input.source.n.Load()) / float64(a.input.size)
	}
	return t
}

// outcome returns the command's error, which says how many records were stored.
func (a *appender) outcome(ctx context.Context, err error) error {
	signal := signalOf(ctx)
	if a.failure != nil {
		err = a.failure
	}
	if signal == nil && err == nil {
		return nil
	}
	state := recordsWere(a.stored) + " stored"
	switch missing := a.input.taken - a.stored; {
	case a.uncertain > 0:
		state += fmt.Sprintf("; %s not acknowledged and may or may not be stored", recordsWere(a.uncertain))
	case missing > 0 && signal != nil:
		state += fmt.Sprintf("; %s read, but not acknowledged and not stored", recordsWere(missing))
	case missing == 0 && a.stored > 0 && a.input.line > 0:
		state += fmt.Sprintf(", up to and including line %d of the input", a.input.line)
	}
	if len(a.failed) > 0 {
		state += fmt.Sprintf("; unacknowledged lines: %s; nothing after line %d was sent", lineRanges(a.failed), a.input.line)
	}
	switch {
	case signal != nil && a.failure != nil && !errors.Is(a.failure, signal):
		return interruptedBy(signal, fmt.Sprintf("%s; %v", state, a.failure))
	case signal != nil:
		return interruptedBy(signal, state)
	case isInvalidLine(err) && a.input.decoder.Line() > 0:
		state += "; --skip-invalid continues after such a line"
	case a.input.taken == 0 && a.input.source.n.Load() == 0:
		return err // The command failed before it read anything.
	}
	return fmt.Errorf("%w\n%s", err, state)
}

// report returns the output of --json. The offsets are repeated at the top if all records went
// to one shard.
func (a *appender) report() map[string]any {
	shards := slices.DeleteFunc(append([]shardOffsets{}, a.shards...), func(s shardOffsets) bool { return s.Records == 0 })
	out := map[string]any{"records": a.stored, "skipped": a.input.skipped, "shards": shards}
	if len(shards) == 1 {
		out["shard"], out["first"], out["next"] = shards[0].Shard, shards[0].First, shards[0].Next
	}
	if a.keepPositions {
		out["positions"] = a.orderedPositions()
	}
	if a.tail != nil {
		out["tail"] = *a.tail
	}
	return out
}
