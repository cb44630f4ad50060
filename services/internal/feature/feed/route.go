package feed

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// callTimeout bounds a message, and the commit of a position.
	callTimeout = 10 * time.Second
	// The pause after a failure doubles within these limits.
	minPause, maxPause = 10 * time.Millisecond, 2 * time.Second
	// maxSenders is how many messages of a route may be unanswered.
	maxSenders = 2
)

// retryDelay is minPause after no failure.
func retryDelay(failures int) time.Duration {
	return job.Backoff{First: minPause, Max: maxPause}.Delay(failures + 1)
}

// route brings the copies of the sources that this broker leads to one shard of a feed. It has goroutines only
// while it has sources.
type route struct {
	*feed
	id       meta.ShardID
	position string // The name of its position in each source.

	mu      sync.Mutex
	sources map[meta.ShardID]*source
	// Sources that read the bucket, store a checkpoint or have failed do not take the workers of the others.
	fast, slow pool

	end      End   // From the newest reply. It is zero while the shard does not accept copies.
	err      error // Why it does not.
	failures int   // Since the last copies were accepted.
	probing  bool

	backlogErr error // Why the hibernating sources were last not woken.

	outbox  []*outgoing
	senders int

	checkpoints chan struct{} // Wakes runCheckpoints. It is nil unless that runs.
	retiring    atomic.Bool   // A hibernation waits for a checkpoint.
}

// outgoing is a part that waits for its reply.
type outgoing struct {
	*copies
	done  chan struct{}
	reply End
	next  meta.Offset
	err   error
}

// send puts a part into the next message, and waits for the reply.
func (r *route) send(c *copies) *outgoing {
	o := &outgoing{copies: c, done: make(chan struct{})}
	r.mu.Lock()
	if r.outbox = append(r.outbox, o); r.senders < maxSenders {
		r.senders++
		r.broker.Go(r.sendAll)
	}
	r.mu.Unlock()
	<-o.done
	return o
}

func (r *route) sendAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.outbox) > 0 {
		n, size := 1, r.outbox[0].bytes
		for ; n < len(r.outbox) && size+r.outbox[n].bytes <= partBytes; n++ {
			size += r.outbox[n].bytes
		}
		parts, reply, err := r.outbox[:n], Reply{}, r.err
		if r.outbox = r.outbox[n:]; err == nil {
			r.mu.Unlock()
			reply, err = r.sendParts(parts, size)
			r.mu.Lock()
			r.heard(reply.End, err)
		}
		for i, o := range parts {
			if o.err = err; err == nil {
				o.reply, o.next, r.failures = reply.End, reply.Next[i], 0
			}
			close(o.done)
		}
		clear(parts)
	}
	r.senders--
}

func (r *route) sendParts(parts []*outgoing, size int) (_ Reply, err error) {
	m, count := Message{Feed: r.id, Parts: make([]Part, len(parts))}, 0
	var b batch.Builder
	b.Grow(size)
	for i, o := range parts {
		m.Parts[i], count = o.Part, count+o.Copies
		m.LatestDue = max(m.LatestDue, o.due)
		for n := 0; n < len(o.records) && err == nil; n++ {
			err = b.Add(&o.records[n])
		}
	}
	if err == nil && count > 0 {
		m.Batch, err = r.codec.Seal(&b, batch.None, batch.NoProducer())
	}
	if err != nil {
		return Reply{}, err
	}
	return r.call(m, callTimeout)
}

func (r *route) call(m Message, timeout time.Duration) (Reply, error) {
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	reply, err := r.cluster.Send(ctx, m)
	if err != nil {
		r.metrics.failures.Inc()
	}
	return reply, err
}

// heard takes the outcome of a message. Only [route.probe] ends a failure. r.mu is held.
func (r *route) heard(end End, err error) {
	switch {
	case err != nil:
		r.end, r.err = End{}, err
		r.failures++
		r.startProbe()
	case r.err == nil && (end.Lineage > r.end.Lineage || end.Lineage == r.end.Lineage && end.Tail >= r.end.Tail):
		r.end = end
	}
}

// park makes a source wait until the feed answers. r.mu is held.
func (r *route) park(src *source) {
	src.state = parked
	r.startProbe()
}

func (r *route) startProbe() {
	if !r.probing && r.ctx.Err() == nil {
		r.probing = true
		r.broker.Go(r.probe)
	}
}

// probe sends empty messages until the feed's shard accepts one, and then starts the parked sources.
func (r *route) probe() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for reached := false; !reached && len(r.sources) > 0 && r.ctx.Err() == nil; {
		pause := retryDelay(r.failures) - minPause
		r.mu.Unlock()
		job.Sleep(r.ctx, pause)
		reply, err := r.call(Message{Feed: r.id}, callTimeout)
		r.copies.Note(r.ctx, cmp.Or(err, job.ErrAgain)) // Only a copy is a success.
		r.mu.Lock()
		r.err, reached = nil, err == nil
		r.heard(reply.End, err)
		r.failures++ // A deposed leader may answer, and its lineage may be too old for a source.
	}
	r.probing = false
	for _, src := range r.sources {
		if src.state == parked {
			r.enqueue(src)
		}
	}
}
