package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// batchSize is the most messages in a frame. The library's guide says to raise its 100 for
// throughput; a frame never waits to fill.
const batchSize = 500

var errUnconfirmed = errors.New("the message was not confirmed")

type producer struct {
	to      *stream.Producer
	answers *peers.Answers
}

// message carries a record's number through the library. That may report one failure twice,
// as an error and as a confirmation.
type message struct {
	*amqp.AMQP10
	number   uint64
	answered atomic.Bool
}

func (c *client) Producer(_ context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	if err := peers.Supported(s, o); err != nil {
		return nil, err
	}
	to, err := c.NewProducer(s.Name, stream.NewProducerOptions().
		SetBatchSize(batchSize).SetQueueSize(max(o.InFlight, batchSize)).SetConfirmationTimeOut(patience))
	if err != nil {
		return nil, err
	}
	p := &producer{to, peers.NewAnswers(o)}
	go p.confirm(to.NotifyPublishConfirmation())
	return p, nil
}

// confirm runs until the producer is closed.
func (p *producer) confirm(confirmations stream.ChannelPublishConfirm) {
	for batch := range confirmations {
		for _, c := range batch {
			switch {
			case c == nil: // an error for a message that had its answer
			case c.IsConfirmed():
				p.answer(c.GetMessage().(*message), nil)
			default:
				p.answer(c.GetMessage().(*message), cmp.Or(c.GetError(), errUnconfirmed))
			}
		}
	}
}

func (p *producer) Send(_ context.Context, first uint64, records []driver.Record) {
	for i, r := range records {
		m := &message{AMQP10: amqp.NewMessage(r.Value), number: first + uint64(i)}
		if err := p.to.Send(m); err != nil { // it has encoded the value when it returns
			p.answer(m, err)
		}
	}
}

func (p *producer) answer(m *message, err error) {
	if !m.answered.Swap(true) {
		p.answers.Give(m.number, driver.NoOffset, err)
	}
}

func (p *producer) Close() error {
	_ = p.to.Close() // fails only if the connection is gone, which the answers have told
	return p.answers.Close()
}
