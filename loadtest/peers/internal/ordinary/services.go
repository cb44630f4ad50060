package ordinary

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

// ServicePartitions is the number of partitions that the topic of [Services] should have.
const ServicePartitions = 48

const (
	serviceProducers = 40
	serviceReaders   = 2
	serviceLinger    = 5 * time.Millisecond

	// A value begins with the time at which it was due, and is otherwise random. The key repeats
	// the 8 bytes after the time.
	serviceValueBytes = 300
	dueBytes          = 8
	keyBytes          = 8
)

// Services are 40 producers of keyed records of 300 bytes, and two readers at the tail. Each has a
// client of its own, so nearly every batch has one record.
type Services struct {
	topic     *Topic
	producers []*producer
	readers   []*reader
}

// NewServices returns the clients for an empty topic.
func NewServices(t *Topic) (*Services, error) {
	s := &Services{topic: t}
	for range serviceProducers {
		p, err := t.newProducer(kgo.ProducerLinger(serviceLinger))
		if err != nil {
			s.Close()
			return nil, err
		}
		s.producers = append(s.producers, p)
	}
	for range serviceReaders {
		r, err := t.newReader()
		if err != nil {
			s.Close()
			return nil, err
		}
		s.readers = append(s.readers, r)
	}
	return s, nil
}

// Close begins to close the clients. [Topic.Close] waits for that.
func (s *Services) Close() {
	for _, p := range s.producers {
		s.topic.release(p.client)
	}
	for _, r := range s.readers {
		s.topic.release(r.client)
	}
}

// Run sends rate records a second for a duration, and returns when both readers have read and checked them.
func (s *Services) Run(ctx context.Context, rate int, duration time.Duration) (Delays, error) {
	plan := newSchedule(rate, duration)
	before, _ := s.topic.Acknowledged()
	total := before + plan.slots*serviceProducers
	delays := make([]Delays, len(s.readers))
	clients, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	for _, p := range s.producers {
		clients.Go(func() error { return sendOnSchedule(ctx, p, plan, began) })
	}
	for i, r := range s.readers {
		clients.Go(func() error {
			return r.readUntil(ctx, total, func(record *kgo.Record) error {
				due, err := plan.dueOf(record.Value)
				if err != nil {
					return fmt.Errorf("partition %d, offset %d: %w", record.Partition, record.Offset, err)
				}
				delays[i].add(due, time.Since(began)-due)
				return nil
			})
		})
	}
	if err := clients.Wait(); err != nil {
		return nil, err
	}
	for _, r := range s.readers {
		if err := r.check(); err != nil {
			return nil, err
		}
	}
	return mergeDelays(delays), nil
}

func sendOnSchedule(ctx context.Context, p *producer, plan schedule, began time.Time) error {
	random := newRandom()
	for slot := range plan.slots {
		if err := ctx.Err(); err != nil {
			return err
		}
		due := plan.due(slot)
		time.Sleep(due - time.Since(began))
		value := make([]byte, serviceValueBytes)
		_, _ = random.Read(value) // It never fails.
		binary.BigEndian.PutUint64(value, uint64(due))
		p.send(ctx, value[dueBytes:dueBytes+keyBytes], value)
	}
	return p.flush(ctx)
}

// schedule divides a run into slots of equal length. Each producer sends one record at a random time
// in each slot. The times do not depend on the cluster, so a stall delays every record that is due during it.
type schedule struct {
	slots  int
	length time.Duration // Of one slot.
}

func newSchedule(rate int, duration time.Duration) schedule {
	length := serviceProducers * time.Second / time.Duration(rate)
	return schedule{slots: max(1, int(duration/length)), length: length}
}

// due returns a random time in a slot, counted from the start of the run.
func (s schedule) due(slot int) time.Duration {
	return s.length*time.Duration(slot) + rand.N(s.length)
}

// dueOf returns the time at which a value was due.
func (s schedule) dueOf(value []byte) (time.Duration, error) {
	if len(value) != serviceValueBytes {
		return 0, fmt.Errorf("the value has %d bytes, want %d", len(value), serviceValueBytes)
	}
	due := time.Duration(binary.BigEndian.Uint64(value))
	if due < 0 || due >= s.length*time.Duration(s.slots) {
		return 0, fmt.Errorf("the value was due at %v, which is outside the run", due)
	}
	return due, nil
}
