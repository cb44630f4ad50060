package tiering

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// maxProofs bounds how many secured tombstones a store remembers.
const maxProofs = 4096

// proofWait is how long a call waits for the attempt of another, before it makes its own.
const proofWait = time.Second

// tombstoneProof is an attempt to get a tombstone into the bucket.
type tombstoneProof struct {
	done chan struct{} // closed when the attempt has ended
	err  error         // set before done is closed
}

// Secure returns nil once a tombstone is known to be in the bucket. Fresh says that
// it is probably not there yet, so that it is written without looking first. Concurrent calls
// share one attempt if that is quick, and the next [Store.SweepIncarnation] need not read the tombstone again.
func (ts *Tombstones) Secure(ctx context.Context, t meta.Tombstone, fresh bool) error {
	ts.mu.Lock()
	p, running := ts.proofs[t]
	if !running {
		for other := range ts.proofs {
			if len(ts.proofs) < maxProofs {
				break
			}
			delete(ts.proofs, other)
		}
		p = &tombstoneProof{done: make(chan struct{})}
		ts.proofs[t] = p
	}
	ts.mu.Unlock()
	if running {
		if p.succeedsSoon(ctx) {
			return nil
		}
		return ts.Put(ctx, t)
	}
	defer close(p.done)
	if fresh || ts.read(ctx, t) != nil {
		p.err = ts.Put(ctx, t)
	}
	if p.err != nil {
		ts.mu.Lock()
		delete(ts.proofs, t)
		ts.mu.Unlock()
	}
	return p.err
}

// succeedsSoon waits for the attempt of another call. That may have begun in an outage which is over now, and
// be in a long pause or at the end of its time.
func (p *tombstoneProof) succeedsSoon(ctx context.Context) bool {
	select {
	case <-p.done:
		return p.err == nil
	case <-time.After(proofWait):
		return false
	case <-ctx.Done():
		return false
	}
}

// takeProof reports whether [Tombstones.Secure] succeeded since the last call.
func (ts *Tombstones) takeProof(t meta.Tombstone) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	p := ts.proofs[t]
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		delete(ts.proofs, t)
		return p.err == nil
	default:
		return false
	}
}

// read reads a tombstone by name and verifies it. It takes no download slot, so
// reads that hang do not delay it.
func (ts *Tombstones) read(ctx context.Context, t meta.Tombstone) error {
	key := tombstoneKey(t.Stream, t.Through)
	ctx, cancel := context.WithTimeout(ctx, ts.client.opt.GetTimeout)
	defer cancel()
	b, _, err := ts.bucket.Load(ctx, key, maxDocument)
	if err != nil {
		return err
	}
	got, err := decodeTombstone(b)
	if err == nil && got != t {
		err = meta.Errorf(meta.ErrCorrupt, "object %s holds the tombstone of %s, incarnation %s", key, got.Stream, meta.Hex(got.Through))
	}
	return err
}

// require returns an error unless a verified tombstone object covers an incarnation.
func (ts *Tombstones) require(ctx context.Context, stream meta.StreamName, inc meta.Incarnation) error {
	t := meta.Tombstone{Stream: stream, Through: inc}
	if ts.takeProof(t) {
		return nil
	}
	if err := ts.read(ctx, t); !missing(err) {
		return err
	}
	covered, err := ts.covers(ctx, stream, inc) // by the tombstone of a later incarnation
	if err == nil && !covered {
		err = meta.Errorf(meta.ErrConflict, "no tombstone object of %s covers incarnation %s: put it first", stream, meta.Hex(inc))
	}
	return err
}
