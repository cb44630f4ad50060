package nats

import (
	"context"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// batchSize is the default of `nats bench`: messages in an atomic batch, and between two
// acknowledgements of a fast one.
const batchSize = 500

func (c *client) Producer(ctx context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	if err := peers.Supported(s, o); err != nil {
		return nil, err
	}
	js, _, err := c.leader(ctx, s)
	if err != nil {
		return nil, err
	}
	to := subject{js, s.Name}
	switch c.publishing {
	case Atomic:
		return peers.NewBatcher(o, batchSize, to.atomic), nil
	case Fast:
		return newFastProducer(to, o), nil
	default:
		return &asyncProducer{peers.NewAnswers(o), to, &c.pending}, nil
	}
}

// subject is where a producer publishes.
type subject struct {
	js   jetstream.JetStream
	name string
}

func (s subject) atomic(ctx context.Context, values [][]byte, offsets []uint64) error {
	messages := make([]*nats.Msg, len(values))
	for i, value := range values {
		messages[i] = &nats.Msg{Subject: s.name, Data: value, Header: nats.Header{}}
	}
	// As `nats bench` does, it waits for the commit alone.
	ack, err := jetstreamext.PublishMsgBatch(ctx, s.js, messages, jetstreamext.BatchFlowControl{AckTimeout: patience})
	if err != nil {
		return err
	}
	for i := range offsets {
		offsets[i] = ack.Sequence - uint64(len(offsets)-1-i)
	}
	return nil
}

type asyncProducer struct {
	*peers.Answers
	to      subject
	pending *pending
}

func (p *asyncProducer) Send(_ context.Context, first uint64, records []driver.Record) {
	// A retry would overtake later records, and would need the value after Send has returned.
	once := jetstream.WithRetryAttempts(0)
	for i, r := range records {
		m := &nats.Msg{Subject: p.to.name, Data: r.Value}
		p.pending.add(m, record{p.Answers, first + uint64(i)})
		if _, err := p.to.js.PublishMsgAsync(m, once); err != nil {
			p.pending.answer(m, 0, err)
		}
	}
}

// pending are the messages of a client that have no answer yet.
type pending struct {
	mu      sync.Mutex
	records map[*nats.Msg]record
}

type record struct {
	answers *peers.Answers
	number  uint64
}

func (p *pending) add(m *nats.Msg, r record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.records[m] = r
}

func (p *pending) answer(m *nats.Msg, sequence uint64, err error) {
	p.mu.Lock()
	r, ok := p.records[m]
	delete(p.records, m)
	p.mu.Unlock()
	if ok {
		r.answers.Give(r.number, sequence, err)
	}
}
