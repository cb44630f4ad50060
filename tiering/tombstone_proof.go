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

// SecureTombstone returns nil once a tombstone is known to be in the bucket. Fresh says that
// it is probably not there yet, so that it is written without looking first. Concurrent calls
// share one attempt if that is quick, and the next [Store.SweepIncarnation] need not read the tombstone again.
func (s *Store) SecureTombstone(ctx context.Context, t meta.Tombstone, fresh bool) error {
	s.mu.Lock()
	p, running := s.proofs[t]
	if !running {
		for other := range s.proofs {
			if len(s.proofs) < maxProofs {
				break
			}
			delete(s.proofs, other)
		}
		p = &tombstoneProof{done: make(chan struct{})}
		s.proofs[t] = p
	}
	s.mu.Unlock()
	if running {
		if p.succeedsSoon(ctx) {
			return nil
		}
		return s.PutTombstone(ctx, t)
	}
	defer close(p.done)
	if fresh || s.readTombstone(ctx, t) != nil {
		p.err = s.PutTombstone(ctx, t)
	}
	if p.err != nil {
		s.mu.Lock()
		delete(s.proofs, t)
		s.mu.Unlock()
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

// takeProof reports whether [Store.SecureTombstone] succeeded since the last call.
func (s *Store) takeProof(t meta.Tombstone) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.proofs[t]
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		delete(s.proofs, t)
		return p.err == nil
	default:
		return false
	}
}

// readTombstone reads a tombstone by name and verifies it. It takes no download slot, so
// reads that hang do not delay it.
func (s *Store) readTombstone(ctx context.Context, t meta.Tombstone) error {
	key := tombstoneKey(t.Stream, t.Through)
	ctx, cancel := context.WithTimeout(ctx, s.opt.GetTimeout)
	defer cancel()
	b, _, err := s.bucket.Load(ctx, key, maxDocument)
	if err != nil {
		return err
	}
	got, err := decodeTombstone(b)
	if err == nil && got != t {
		err = meta.Errorf(meta.ErrCorrupt, "object %s holds the tombstone of %s, incarnation %s", key, got.Stream, meta.Hex(got.Through))
	}
	return err
}

// requireTombstone returns an error unless a verified tombstone object covers an incarnation.
func (s *Store) requireTombstone(ctx context.Context, stream meta.StreamName, inc meta.Incarnation) error {
	t := meta.Tombstone{Stream: stream, Through: inc}
	if s.takeProof(t) {
		return nil
	}
	if err := s.readTombstone(ctx, t); !missing(err) {
		return err
	}
	covered, err := s.tombstoned(ctx, stream, inc) // by the tombstone of a later incarnation
	if err == nil && !covered {
		err = meta.Errorf(meta.ErrConflict, "no tombstone object of %s covers incarnation %s: put it first", stream, meta.Hex(inc))
	}
	return err
}
