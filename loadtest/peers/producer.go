package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Supported refuses, with [errors.ErrUnsupported], what no peer's driver does.
func Supported(s driver.Stream, o driver.ProducerOptions) error {
	var what string
	switch {
	case s.Shards > 1:
		what = "shards"
	case o.Ack != "" && o.Ack != "quorum":
		what = "ack"
	case o.Compression != "" && o.Compression != "none":
		what = "compression"
	case o.BatchBytes != 0 || o.Linger != 0:
		what = "batch_bytes and linger"
	default:
		return nil
	}
	return fmt.Errorf("stream %s: %w on a peer: leave %s out of the workload", s.Name, errors.ErrUnsupported, what)
}

// Answers passes a producer's answers on until it is closed. It is safe for concurrent use.
type Answers struct {
	mu sync.Mutex
	to func(uint64, driver.Answer) // nil once closed
}

// NewAnswers passes answers to o.Answer.
func NewAnswers(o driver.ProducerOptions) *Answers { return &Answers{to: o.Answer} }

// Give answers record n: stored at offset, or of unknown outcome if err is not nil. No
// peer's errors say for certain that nothing was stored.
func (a *Answers) Give(n, offset uint64, err error) {
	answer := driver.Answer{Outcome: driver.Acked, At: driver.Position{Offset: offset}}
	if err != nil {
		answer = driver.Answer{Outcome: driver.Unknown, Err: err}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.to != nil {
		a.to(n, answer)
	}
}

// Close drops all further answers. It never fails.
func (a *Answers) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.to = nil
	return nil
}

// SendBatch stores values, at least one, in order, and fills in their offsets, which are
// [driver.NoOffset] before. After an error the outcome of each is unknown.
type SendBatch func(ctx context.Context, values [][]byte, offsets []uint64) error

// NewBatcher returns a producer that has one batch on its way at a time: what has gathered
// during the one before, at most limit records. It never waits for a batch to fill.
func NewBatcher(o driver.ProducerOptions, limit int, send SendBatch) driver.Producer {
	ctx, cancel := context.WithCancel(context.Background())
	b := &batcher{answers: NewAnswers(o), queue: make(chan []byte, o.InFlight), cancel: cancel}
	b.running.Go(func() { b.run(ctx, limit, send) })
	return b
}

type batcher struct {
	answers *Answers
	queue   chan []byte // holds the whole window, so Send never waits
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (b *batcher) Send(_ context.Context, _ uint64, records []driver.Record) {
	for _, r := range records {
		b.queue <- bytes.Clone(r.Value)
	}
}

func (b *batcher) run(ctx context.Context, limit int, send SendBatch) {
	var (
		next    uint64
		values  [][]byte
		offsets []uint64
	)
	for value := range b.queue {
		if ctx.Err() != nil {
			return
		}
		values, offsets = append(values[:0], value), append(offsets[:0], driver.NoOffset)
		for len(values) < limit && len(b.queue) > 0 {
			values, offsets = append(values, <-b.queue), append(offsets, driver.NoOffset)
		}
		err := send(ctx, values, offsets)
		for _, offset := range offsets {
			b.answers.Give(next, offset, err)
			next++
		}
	}
}

func (b *batcher) Close() error {
	b.cancel()
	close(b.queue)
	b.running.Wait()
	return nil
}
