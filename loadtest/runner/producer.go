package runner

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

// producer sends the records of one ledger.
type producer struct {
	*window
	to     driver.Producer
	source source
	stamp  verify.Stamp // of the next record
}

// openProducer opens producer i of a stream.
func (r *run) openProducer(ctx context.Context, s *stream, i int, ack string, inFlight int) (*producer, error) {
	l, id := s.load, s.First+uint32(i)
	p := &producer{window: newWindow(r.clock, s, i, inFlight), source: newSource(l, r.Seed, id), stamp: verify.Stamp{Run: s.Run, Producer: id}}
	var err error
	p.to, err = r.clients.next().Producer(ctx, s.Stream.Stream, driver.ProducerOptions{
		Answer: p.answer, InFlight: inFlight, Ack: ack, Compression: l.Compression, BatchBytes: int(l.BatchBytes), Linger: l.Linger,
	})
	if err != nil {
		return nil, fmt.Errorf("open a producer of %s: %w", s.Name, err)
	}
	return p, nil
}

// run sends by a schedule and waits for the answers, or until ctx ends.
func (p *producer) run(ctx context.Context, s schedule) {
	defer context.AfterFunc(ctx, p.interrupt)()
	var t timer
	defer t.close()
	if s.precise {
		t.sharpen()
	}
	const near = 5 * time.Millisecond // from where a sleep is precise, and cannot be cancelled
	// Room is given back a burst at a time: several in a window keep it nearly full.
	most := min(max(p.size/8, 1), burstRecords)
	last := time.Duration(0)
	for p.stamp.Sequence < s.count {
		room, now, next := p.room(1), p.now(), p.stamp.Sequence
		if room == 0 || now >= s.stop {
			break
		}
		if due := s.dueBy(now); due > next {
			p.send(ctx, &s, int(min(due-next, room, most)), now)
			if last = now; s.every == 0 || p.stamp.Sequence < due || due == s.count {
				continue
			}
			now = p.now()
		}
		if wake := max(s.due(p.stamp.Sequence), last+s.rest); wake-now > 2*near {
			_ = p.sleepUntil(ctx, wake-near) // room tells of its end
		} else {
			t.sleep(wake - now)
		}
	}
	if s.every > 0 {
		p.stream.load.missed.Add(max(s.dueBy(p.now()), p.stamp.Sequence) - p.stamp.Sequence)
	}
	p.room(p.size)
}

// send makes a burst of at most n records, and sends it.
func (p *producer) send(ctx context.Context, s *schedule, n int, now time.Duration) {
	first := p.stamp.Sequence
	records := p.source.next(min(n, p.beforeWrap(first)))
	burst := p.open(first, len(records), now)
	for i, r := range records {
		if p.stamp.Due = now; s.every > 0 {
			p.stamp.Due = s.due(p.stamp.Sequence)
		}
		if p.stamp.Due < s.measure {
			p.stamp.Due = 0
		}
		p.stamp.Seal(r.Value)
		p.stamp.Sequence++
		burst[i].due, burst[i].bytes = p.stamp.Due, int32(len(r.Value))
	}
	p.ledger.Sending(len(records))
	p.to.Send(ctx, first, records)
}

// close ends the producer, once. What has no answer by then is unknown.
func (p *producer) close() {
	if p == nil || p.to == nil {
		return
	}
	_ = p.to.Close() // every record has an outcome of its own
	p.to = nil
	p.abandon()
}
