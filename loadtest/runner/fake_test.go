package runner

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// fake is a system in memory. It is honest but for the hooks that are set.
type fake struct {
	append    func(n uint64, store func() driver.Answer) driver.Answer // for producers, not preloads
	show      func(follow bool, all []entry) []entry                   // what a read is given
	tail      func(next uint64) uint64
	resurrect bool  // a delete leaves the records
	limit     int   // of streams, unless 0
	readErr   error // ends every read
	twice     bool  // it answers twice

	frozen sync.RWMutex // held by a fault

	mu      sync.Mutex
	streams map[string]*fakeStream
}

type fakeStream struct {
	entries []entry
	next    [64]uint64
}

type entry struct {
	at    driver.Position
	value []byte
}

// errSilence in an answer keeps it from being given.
var errSilence = errors.New("silence")

func (f *fake) Describe() driver.Description                   { return driver.Description{Name: "fake"} }
func (f *fake) Connect(context.Context) (driver.Client, error) { return f, nil }
func (f *fake) Close() error                                   { return nil }

func (f *fake) Inject(_ context.Context, fault workload.Fault) error {
	if fault.Kind != workload.Pause {
		return errors.ErrUnsupported
	}
	f.frozen.Lock()
	defer f.frozen.Unlock()
	time.Sleep(fault.For)
	return nil
}

func (f *fake) Create(_ context.Context, s driver.Stream) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.limit > 0 && len(f.streams) == f.limit {
		return errors.New("too many streams")
	}
	if f.streams == nil {
		f.streams = map[string]*fakeStream{}
	}
	if f.streams[s.Name] == nil {
		f.streams[s.Name] = &fakeStream{}
	}
	return nil
}

func (f *fake) Delete(_ context.Context, s driver.Stream) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.resurrect {
		delete(f.streams, s.Name)
	}
	return nil
}

func (f *fake) Tail(_ context.Context, s driver.Stream, shard uint32) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.streams[s.Name].next[shard]
	if f.tail != nil {
		next = f.tail(next)
	}
	return next, nil
}

func (f *fake) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	for given := 0; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		f.mu.Lock()
		all := f.streams[s.Name].entries
		f.mu.Unlock()
		if f.show != nil {
			all = f.show(follow, slices.Clone(all))
		}
		for ; given < len(all); given++ {
			each(all[given].at, all[given].value)
		}
		if !follow || f.readErr != nil {
			return f.readErr
		}
	}
	return ctx.Err()
}

func (f *fake) store(s driver.Stream, r driver.Record) driver.Answer {
	f.mu.Lock()
	defer f.mu.Unlock()
	to, shard := f.streams[s.Name], crc32.ChecksumIEEE(r.Key)%uint32(s.Shards)
	at := driver.Position{Shard: shard, Offset: to.next[shard]}
	to.next[shard]++
	to.entries = append(to.entries, entry{at, bytes.Clone(r.Value)})
	return driver.Answer{Outcome: driver.Acked, At: at}
}

// fakeProducer gives each answer from a goroutine of its own, so they come in any order.
type fakeProducer struct {
	fake    *fake
	stream  driver.Stream
	answer  func(uint64, driver.Answer)
	answers sync.WaitGroup
}

func (f *fake) Producer(_ context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	return &fakeProducer{fake: f, stream: s, answer: o.Answer}, nil
}

func (p *fakeProducer) Send(_ context.Context, first uint64, records []driver.Record) {
	f := p.fake
	f.frozen.RLock()
	defer f.frozen.RUnlock()
	for i, r := range records {
		n, store := first+uint64(i), func() driver.Answer { return f.store(p.stream, r) }
		var a driver.Answer
		if stamp, _ := verify.Open(r.Value); f.append != nil && stamp.Due > 0 {
			a = f.append(n, store)
		} else {
			a = store()
		}
		switch {
		case f.twice:
			p.answer(n, a)
			p.answer(n, a)
		case a.Err != errSilence:
			p.answers.Go(func() { p.answer(n, a) })
		}
	}
}

func (p *fakeProducer) Close() error {
	p.answers.Wait()
	return nil
}
