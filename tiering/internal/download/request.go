package download

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

// largeHedge is the size above which the response to a hedged request is charged to the budget for read-ahead.
const largeHedge = 3 * distantRequest

// readRequest is one read of an object. It runs in a download slot, and is hedged (sent a second time) if it
// is much slower than usual. The first of the two to succeed cancels the other.
type readRequest struct {
	d         *Downloader
	object    string
	bytes     int64                       // The size of the response; 0 if it is not known.
	partBytes int64                       // The same for its first part.
	send      func(context.Context) error // It runs on the caller's goroutine.
	hedge     func(context.Context) error // It runs beside send.

	began   time.Time    // Zero once the response time is recorded.
	alone   bool         // At most one other request ran when this one began.
	late    *time.Timer  // It fires when the request should be hedged.
	hung    *time.Timer  // It fires when the request may have stalled.
	arrived atomic.Int64 // How many parts have arrived.

	hedgeSucceeded bool // It may be read once run has returned.
}

// do reports whether the result is that of the hedge.
func (r *readRequest) do(ctx context.Context) (hedged bool, _ error) {
	opt := &r.d.opt
	held, err := opt.Slots.acquire(ctx, r.object)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	ctx, stop := stall.WithTimeout(ctx, opt.GetTimeout)
	defer stop()
	err = r.run(ctx, cancel, &held)
	r.d.gets.Add(1)
	if err == nil {
		opt.Slots.responded(r.object, r.bytes)
		return false, nil
	}
	if r.hedgeSucceeded {
		opt.Slots.responded(r.object, r.bytes)
		return true, nil
	}
	if errors.Is(context.Cause(ctx), errStalled) {
		return false, meta.Errorf(meta.ErrUnavailable, "download of %s from %s: %v", r.object, opt.Bucket.Location(), errStalled)
	}
	return false, err
}

// run sends the request beside its two watchers, and releases the slot. The error is that of send.
func (r *readRequest) run(ctx context.Context, cancel context.CancelCauseFunc, held *slot) error {
	r.began = time.Now()
	r.alone = r.d.opt.Slots.quiet()
	r.late = time.NewTimer(time.Hour)
	r.hung = time.NewTimer(time.Hour)
	r.startWaiting()

	var watchers sync.WaitGroup
	defer func() { // It is deferred because a consumer of parts may panic to abort its response.
		cancel(nil)
		watchers.Wait()
		held.release()
	}()
	watchers.Go(func() {
		if !r.awaitHedge(ctx) {
			return
		}
		if r.sendHedge(ctx) {
			r.hedgeSucceeded = true
			cancel(nil)
		}
	})
	watchers.Go(func() { r.watchStalls(ctx, cancel, held) })

	if err := r.send(ctx); err != nil {
		return err
	}
	r.received()
	return nil
}

// watchStalls moves the request out of its regular slot when it stalls, or cancels it.
func (r *readRequest) watchStalls(ctx context.Context, cancel context.CancelCauseFunc, held *slot) {
	opt := &r.d.opt
	bucketResponds := func() bool { return opt.Slots.bucketResponds(ctx, opt.Bucket, opt.ProbeKey) }
	for timerFired(ctx, r.hung) {
		r.hung.Reset(StallAfter)
		if !held.stall(bucketResponds) {
			cancel(errStalled)
		}
	}
}

// timerFired waits for a timer, and returns false if ctx has ended.
func timerFired(ctx context.Context, t *time.Timer) bool {
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// startWaiting starts the wait for the next part of the response. A large part may take longer.
func (r *readRequest) startWaiting() {
	usual := r.d.times.get()
	mebibytes := time.Duration(max(1, r.partBytes>>20))
	r.late.Reset(usual.late() * mebibytes)
	r.hung.Reset(usual.hung() * mebibytes)
}

// received ends that wait.
func (r *readRequest) received() {
	r.arrived.Add(1)
	r.late.Stop()
	r.hung.Stop()
	if r.began.IsZero() {
		return
	}
	if r.partBytes <= distantRequest { // The time for a larger part is mostly its transfer.
		r.d.times.add(time.Since(r.began), r.alone)
	}
	r.began = time.Time{}
}

// awaitHedge waits until the request is late and there is credit for a hedge. A new process earns its first
// credit with the requests that run beside this one.
func (r *readRequest) awaitHedge(ctx context.Context) bool {
	for timerFired(ctx, r.late) {
		arrived := r.arrived.Load()
		select {
		case <-r.d.times.hasCredit():
			if r.arrived.Load() == arrived {
				return true
			}
		case <-ctx.Done():
		}
	}
	return false
}

// sendHedge sends the hedge if there are memory and credit for it, and reports whether it succeeded.
func (r *readRequest) sendHedge(ctx context.Context) bool {
	if r.bytes > largeHedge {
		memory, ok := r.d.cache.reserve(new(account), r.bytes)
		if !ok {
			return false
		}
		defer r.d.cache.unreserve(&memory)
	}
	if !r.d.times.mayHedge() {
		return false
	}
	r.d.gets.Add(1)
	if err := r.hedge(ctx); err != nil {
		return false
	}
	r.d.times.hedgeHelped()
	return true
}

// get makes a request whose response is one buffer, of n bytes if that is known.
func (d *Downloader) get(ctx context.Context, object string, n int64, read func(context.Context) ([]byte, error)) ([]byte, error) {
	var first, second []byte
	into := func(data *[]byte) func(context.Context) error {
		return func(ctx context.Context) (err error) {
			*data, err = read(ctx)
			d.getBytes.Add(uint64(len(*data)))
			return err
		}
	}
	r := readRequest{d: d, object: object, bytes: n, partBytes: n, send: into(&first), hedge: into(&second)}
	hedged, err := r.do(ctx)
	if hedged {
		return second, nil
	}
	return first, err
}

// getParts is [bucket.Bucket.Parts] as a [readRequest]. The time that the caller spends on a part does not
// count as a wait. A hedge asks only for the parts that have not arrived.
func (d *Downloader) getParts(ctx context.Context, object string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	var delivered atomic.Int64
	hedgedParts := make([][]byte, len(lengths))
	r := readRequest{d: d, object: object, bytes: bucket.Sum(lengths), partBytes: lengths[0]}
	r.send = func(ctx context.Context) error {
		return d.opt.Bucket.Parts(ctx, object, offset, lengths, buffer, func(i int, data []byte) {
			r.received()
			defer r.startWaiting()
			stall.Progress(ctx)
			delivered.Add(1)
			d.getBytes.Add(uint64(len(data)))
			each(i, data)
		})
	}
	r.hedge = func(ctx context.Context) error {
		from := int(delivered.Load())
		at := offset + bucket.Sum(lengths[:from])
		return d.opt.Bucket.Parts(ctx, object, at, lengths[from:], d.cache.buffers.Get, func(i int, data []byte) {
			d.getBytes.Add(uint64(len(data)))
			hedgedParts[from+i] = data
		})
	}
	hedged, err := r.do(ctx)
	if !hedged {
		return err
	}
	for i := int(delivered.Load()); i < len(lengths); i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		each(i, hedgedParts[i])
	}
	return nil
}
