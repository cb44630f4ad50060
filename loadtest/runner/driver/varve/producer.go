package varve

import (
	"context"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/sdk"
)

type producer struct {
	sdk  *sdk.Producer
	ring []pending // by a record's number
}

// pending is a record in flight. Its callback is made once, and serves each record in its place.
type pending struct {
	n    uint64
	done func(sdk.Position, error)
}

func (c *client) Producer(_ context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	options := sdk.ProducerOptions{
		Ack:         map[string]sdk.Ack{"none": sdk.AckNone, "leader": sdk.AckLeader, "quorum": sdk.AckQuorum, "archive": sdk.AckArchive}[o.Ack],
		Compression: map[string]sdk.Compression{"none": sdk.NoCompression, "zstd": sdk.Zstd}[o.Compression],
		BatchBytes:  o.BatchBytes, Linger: o.Linger,
	}
	p := &producer{sdk: c.sdk.Producer(c.name(s), options), ring: make([]pending, o.InFlight)}
	answer := o.Answer
	for i := range p.ring {
		slot := &p.ring[i]
		slot.done = func(at sdk.Position, err error) { answer(slot.n, answerOf(&at, err)) }
	}
	return p, nil
}

func answerOf(at *sdk.Position, err error) driver.Answer {
	switch {
	case err == nil && at.Unknown:
		return driver.Answer{Outcome: driver.Acked, At: driver.Position{Shard: at.Shard, Offset: driver.NoOffset}}
	case err == nil:
		return driver.Answer{Outcome: driver.Acked, At: driver.Position{Shard: at.Shard, Offset: at.Offset}}
	case sdk.AppliedOf(err) == sdk.AppliedNo:
		return driver.Answer{Outcome: driver.Refused, Err: err}
	}
	return driver.Answer{Outcome: driver.Unknown, Err: err}
}

func (p *producer) Send(ctx context.Context, first uint64, records []driver.Record) {
	now := time.Now()
	for i, r := range records {
		n := first + uint64(i)
		slot := &p.ring[n%uint64(len(p.ring))]
		slot.n = n
		if err := p.sdk.AppendAsync(ctx, sdk.Record{Key: r.Key, Value: r.Value, Time: now}, slot.done); err != nil {
			slot.done(sdk.Position{}, err)
		}
	}
}

func (p *producer) Close() error {
	atOnce, cancel := context.WithCancel(context.Background())
	cancel()
	return p.sdk.Close(atOnce)
}
