package nats

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/synadia-io/orbit.go/jetstreamext"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// lull is how long a fast batch stays open without a new record.
const lull = 5 * time.Millisecond

var errCutShort = errors.New("the server ended the fast batch before this message")

// fastProducer keeps one fast batch open while records come, as `nats bench` does. The server
// acknowledges only every so many of them, so a lull ends the batch, which answers the rest.
// It tells no offsets: messages of other producers may lie between its own.
type fastProducer struct {
	to      subject
	answers *peers.Answers
	timer   *time.Timer

	// turn is held over calls of the batch, which takes one caller at a time.
	turn           sync.Mutex
	batch          jetstreamext.FastPublisher // nil between two
	first          uint64                     // number of the batch's first record
	sent, answered uint64
}

func newFastProducer(to subject, o driver.ProducerOptions) *fastProducer {
	p := &fastProducer{to: to, answers: peers.NewAnswers(o)}
	p.timer = time.AfterFunc(lull, p.commit)
	return p
}

func (p *fastProducer) Send(ctx context.Context, _ uint64, records []driver.Record) {
	p.timer.Stop()
	defer p.timer.Reset(lull)
	p.turn.Lock()
	defer p.turn.Unlock()
	for _, r := range records {
		p.sent++
		if err := p.add(ctx, r.Value); err != nil {
			p.end(err)
		}
	}
}

func (p *fastProducer) add(ctx context.Context, value []byte) error {
	err := ctx.Err()
	if err == nil && p.batch == nil {
		p.batch, err = jetstreamext.NewFastPublisher(p.to.js, jetstreamext.FastPublishFlowControl{Flow: batchSize})
	}
	if err != nil {
		return err
	}
	ack, err := p.batch.Add(p.to.name, value)
	if err == nil {
		p.answer(p.first+ack.AckSequence, nil)
	}
	return err
}

func (p *fastProducer) commit() {
	p.turn.Lock()
	defer p.turn.Unlock()
	if p.batch == nil {
		return
	}
	ack, err := p.batch.Close(context.Background()) // the library has its time-out
	if err == nil {
		p.answer(p.first+ack.BatchSize, nil)
		err = errCutShort
	}
	p.end(err)
}

// end leaves the batch. What has no answer yet gets err.
func (p *fastProducer) end(err error) {
	p.answer(p.sent, err)
	p.batch, p.first = nil, p.sent
}

// answer answers the records below a number.
func (p *fastProducer) answer(below uint64, err error) {
	for ; p.answered < min(below, p.sent); p.answered++ {
		p.answers.Give(p.answered, driver.NoOffset, err)
	}
}

func (p *fastProducer) Close() error {
	p.timer.Stop()
	return p.answers.Close()
}
