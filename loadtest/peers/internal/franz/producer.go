package franz

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

type producer struct {
	kgo   *kgo.Client
	topic string
	ring  []slot // Indexed by a record's number.

	mu     sync.Mutex
	answer func(uint64, driver.Answer) // It is nil after Close.
}

// slot is a record in flight. Its memory and its callback serve one record after another.
type slot struct {
	n      uint64
	record kgo.Record
	done   func(*kgo.Record, error)
}

func (c *client) Producer(ctx context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	if err := peers.Supported(driver.Stream{Name: s.Name}, o); err != nil {
		return nil, err
	}
	if err := c.forgetDeleted(ctx, s.Name); err != nil {
		return nil, err
	}
	p := &producer{kgo: c.kgo, topic: s.Name, ring: make([]slot, o.InFlight), answer: o.Answer}
	for i := range p.ring {
		slot := &p.ring[i]
		slot.done = func(r *kgo.Record, err error) { p.finish(slot.n, r, err) }
	}
	return p, nil
}

func (p *producer) Send(ctx context.Context, first uint64, records []driver.Record) {
	for i, r := range records {
		n := first + uint64(i)
		slot := &p.ring[n%uint64(len(p.ring))]
		key, value := slot.record.Key[:0], slot.record.Value[:0]
		slot.n, slot.record = n, kgo.Record{Topic: p.topic, Value: append(value, r.Value...)}
		if r.Key != nil {
			slot.record.Key = append(key, r.Key...)
		}
		p.kgo.Produce(ctx, &slot.record, slot.done)
	}
}

func (p *producer) finish(n uint64, r *kgo.Record, err error) {
	answer := driver.Answer{Outcome: driver.Acked, At: driver.Position{Shard: uint32(r.Partition), Offset: uint64(r.Offset)}}
	if err != nil {
		answer = driver.Answer{Outcome: driver.Unknown, Err: err}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answer != nil {
		p.answer(n, answer)
	}
}

func (p *producer) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answer = nil
	return nil
}
