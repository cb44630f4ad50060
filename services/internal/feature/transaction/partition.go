package transaction

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// logTimeout bounds a round.
	logTimeout = 30 * time.Second
	// tickEvery is how often a partition with unfinished transactions looks for timeouts and confirms its log.
	tickEvery = 500 * time.Millisecond
	// unloadAfter is how long an idle partition keeps its ids in memory.
	unloadAfter = 5 * time.Minute
	// The log is rewritten when it is rewriteFactor times as large as its states, and at least rewriteBytes large.
	rewriteFactor, rewriteBytes = 4, 2 << 20
	// appendBytes is the size from which the records of a round take another append.
	appendBytes = 512 << 10
)

var errOutdated = meta.Errorf(meta.ErrUnavailable, "the coordinator of the transaction has changed: try again")

// request is one step on a machine. The partition's goroutine owns it until done is closed.
type request struct {
	ctx  context.Context
	name Name
	use  bool // It may create and wake the log.
	run  func(*machine) error
	then func() // Unless it is nil, it runs after a round that has succeeded.
	done chan struct{}

	err      error
	state    *State    // Of name, just after run.
	finisher *finisher // Of that state's transaction, if it is finishing.
}

// partition drives the machine of one shard of the log.
type partition struct {
	c        *Coordinator
	shard    uint32
	requests chan *request
	finished chan *finisher
	tasks    sync.WaitGroup
	summary  atomic.Pointer[[]watched]
	loaded   atomic.Bool // Whether machine is set, for other goroutines.

	machine  *machine // Nil until the log is loaded.
	next     meta.Offset
	logBytes int

	seen      map[entry.Stamp]time.Time // When each unfinished transaction began, on the monotonic clock.
	finishers map[entry.Stamp]*finisher
	cut       *cut
}

func (p *partition) run(ctx context.Context) {
	defer p.tasks.Wait()
	defer p.unload()
	var tick <-chan time.Time
	idle := time.NewTimer(unloadAfter)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			p.unload()
			continue
		case <-tick:
			tick = nil
			p.round(ctx, &request{ctx: ctx, use: true, run: p.expire, done: make(chan struct{})})
		case f := <-p.finished:
			p.finish(f)
		case r := <-p.requests:
			p.round(ctx, r)
		}
		idle.Reset(unloadAfter)
		switch m := p.machine; {
		case m == nil || len(m.active)+len(m.changed) == 0:
			tick = nil
			p.summary.Store(nil)
		case tick == nil:
			tick = time.After(tickEvery)
		}
	}
}

// round runs a request together with all others that wait.
func (p *partition) round(ctx context.Context, first *request) {
	requests := []*request{first}
	for range len(p.requests) {
		requests = append(requests, <-p.requests)
	}
	for range len(p.finished) {
		p.finish(<-p.finished)
	}
	bounded, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	err := p.attempt(bounded, requests)
	if err == errOutdated { // Nothing was stored.
		p.unload()
		err = p.attempt(bounded, requests)
	}
	if err == nil {
		p.startFinishers(ctx)
	}
	for _, r := range requests {
		switch {
		case err != nil:
			r.err = err
		case r.then != nil && r.err == nil:
			r.then()
		case r.state != nil && r.state.Last.Phase.finishing():
			r.finisher = p.finishers[r.state.Last.Number]
		}
		close(r.done)
	}
	if err == nil && first.use && p.logBytes > max(rewriteBytes, rewriteFactor*p.machine.bytes) {
		err = p.rewrite(bounded)
	}
	if err != nil {
		p.unload()
		p.c.Report(ctx, "the log of the transactions failed; the next request loads it again", err)
	}
}

// attempt runs requests, and returns when their results are durable.
func (p *partition) attempt(ctx context.Context, requests []*request) error {
	use := slices.ContainsFunc(requests, func(r *request) bool { return r.use })
	if p.machine == nil || p.machine.lineage == 0 {
		if err := p.load(ctx, use); err != nil {
			return err
		}
	}
	m := p.machine
	m.time = p.c.opts.Time()
	for _, r := range requests {
		if r.err = r.ctx.Err(); r.err == nil {
			r.err = r.run(m)
		}
		r.state = m.states[r.name]
	}
	if values := m.takeChanges(); len(values) > 0 {
		return p.append(ctx, values)
	}
	ends, err := p.c.opts.Log.Ends(ctx, p.shard, use)
	if err == nil && (ends.Lineage != m.lineage || ends.Tail != p.next) {
		return errOutdated
	}
	return err
}

func (p *partition) load(ctx context.Context, use bool) error {
	log := p.c.opts.Log
	ends, err := log.Ends(ctx, p.shard, use)
	if err != nil {
		return err
	}
	p.machine, p.next, p.logBytes = newMachine(newTable(ends.Lineage, p.c.opts.Memory), rand.Int64), ends.Tail, 0
	p.loaded.Store(true)
	return log.Read(ctx, p.shard, ends, func(value []byte) error {
		p.logBytes += len(value)
		if err := p.machine.apply(value); err != nil {
			return meta.Errorf(meta.ErrCorrupt, "shard %d of the transactions' log: %w", p.shard, err)
		}
		return nil
	})
}

// unload forgets the machine, which may differ from the log.
func (p *partition) unload() {
	if m := p.machine; m != nil {
		for name := range m.states {
			m.set(name, nil)
		}
	}
	p.machine = nil
	p.loaded.Store(false)
	for _, f := range p.finishers {
		p.release(f)
	}
}

func (p *partition) append(ctx context.Context, values [][]byte) error {
	for first := true; len(values) > 0; first = false {
		n, size := 0, 0
		for ; n < len(values) && size < appendBytes; n++ {
			size += len(values[n])
		}
		lineage, err := p.c.opts.Log.Append(ctx, p.shard, p.next, values[:n])
		if _, overtaken := errors.AsType[*meta.ConditionFailed](err); overtaken {
			err = errOutdated
		}
		switch {
		case err != nil && first:
			return err
		case err != nil:
			return meta.Errorf(meta.ErrUnknown, "%v", err)
		case lineage != p.machine.lineage:
			return meta.Errorf(meta.ErrUnknown, "the log of the transactions was rewound: try again")
		}
		values, p.next, p.logBytes = values[n:], p.next+meta.Offset(n), p.logBytes+size
	}
	return nil
}

// rewrite appends every state again and trims the records before. It may stop at any point.
func (p *partition) rewrite(ctx context.Context) error {
	first := p.next
	if err := p.append(ctx, p.machine.records()); err != nil {
		return err
	}
	p.logBytes = p.machine.bytes
	return p.c.opts.Log.Trim(ctx, p.shard, first)
}

// expire aborts the transactions that are overdue, or whose producers a new lineage has fenced.
func (p *partition) expire(m *machine) error {
	m.forgetIdle()
	seen, summary := map[entry.Stamp]time.Time{}, []watched{}
	for _, s := range m.unfinished() {
		since, known := p.seen[s.Last.Number]
		if !known { // It may have begun under another coordinator. Later steps of the wall clock have no effect.
			since = time.Now().Add(-max(0, m.time.Time().Sub(s.Last.Began.Time())))
		}
		seen[s.Last.Number], summary = since, append(summary, watched{s, since})
		if time.Since(since) >= s.Timeout || s.Lineage != m.lineage {
			m.abort(s.Name, byTimeout)
		}
	}
	p.seen = seen
	p.summary.Store(&summary)
	return nil
}
