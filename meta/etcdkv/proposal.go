package etcdkv

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// termCheck is how often a write that has no answer yet looks for a new leader.
const termCheck = 200 * time.Millisecond

var errLeaderChanged = errors.New("the leader changed before the write was confirmed")

// propose makes a write, and stops waiting for it soon after a change of the leader. Its outcome is then unknown.
//
// A member forwards a write to its leader once. If that leader is dead, etcd waits for its request timeout of
// 7 seconds, although another one serves after one or two.
func propose[T any](ctx context.Context, s *Store, write request[T]) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	term := s.knownTerm()
	watch := time.AfterFunc(termCheck, func() {
		s.spawn(func() {
			s.awaitTermAfter(ctx, term)
			cancel(errLeaderChanged)
		})
	})
	defer watch.Stop()
	response, err := sendOnce(ctx, s, write)
	if err == nil {
		return response, nil
	}
	if errors.Is(context.Cause(ctx), errLeaderChanged) {
		return response, errLeaderChanged
	}
	return response, err
}

// awaitTermAfter returns when ctx ends, or one check after it has seen a later term. That last pause lets a write
// finish that has reached the new leader.
func (s *Store) awaitTermAfter(ctx context.Context, term uint64) {
	for changed := false; !changed; {
		s.refreshTerm(ctx)
		changed = s.knownTerm() > term
		select {
		case <-time.After(termCheck):
		case <-ctx.Done():
			return
		}
	}
}

// knownTerm returns the Raft term of the last applied entry. A store without a member knows it from its reads.
func (s *Store) knownTerm() uint64 {
	if s.usesOwnMember() {
		return s.server.Term()
	}
	return s.remoteTerm.Load()
}

// refreshTerm asks a member in another process for the term, unless another write is asking.
func (s *Store) refreshTerm(ctx context.Context) {
	if s.usesOwnMember() || s.askingTerm.Swap(true) {
		return
	}
	defer s.askingTerm.Store(false)
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if r, err := s.get(ctx, s.opt.Prefix, clientv3.WithSerializable()); err == nil {
		s.remoteTerm.Store(r.Header.RaftTerm)
	}
}
