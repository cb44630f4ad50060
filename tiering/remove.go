package tiering

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	deleteBatch = 500 // keys of one delete request, at most
	// growAfter is the number of full batches after which a reduced batch is doubled even
	// though they were slow: the time may have been spent per request and not per key.
	growAfter = 32
)

// deleter adapts the size of delete requests to what the store finishes within the delete window.
type deleter struct {
	checking chan struct{} // held while the claim is checked, so that parallel deletes share one check

	mu     sync.Mutex
	limit  int // keys of the next request
	streak int // full batches that succeeded at this limit
}

func (d *deleter) size() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.limit
}

// timedOut records that a request of n keys did not finish in time.
func (d *deleter) timedOut(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limit, d.streak = min(d.limit, max(n/4, 1)), 0
}

// finished records that a request of n keys succeeded, and whether it did so quickly.
func (d *deleter) finished(n int, quick bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n < d.limit {
		return
	}
	if d.streak++; quick || d.streak >= growAfter {
		d.limit, d.streak = min(2*d.limit, deleteBatch), 0
	}
}

// DeleteBatch returns how many keys the next delete request holds at most, and whether
// that number has been reduced because the store is slow.
func (s *Store) DeleteBatch() (keys int, reduced bool) {
	keys = s.deletes.size()
	return keys, keys < deleteBatch
}

// Remove deletes objects that the caller has proven to be garbage, and returns every key
// that may still exist. Each request follows a check of the claim and ends with the delete
// window. A request that runs out of time is repeated with fewer keys. Keys that the store
// refuses do not stop the others. An error means that the remaining keys were not tried.
func (s *Store) Remove(ctx context.Context, keys []string) (failed []bucket.KeyError, err error) {
	for len(keys) > 0 && err == nil {
		batch := keys[:min(s.deletes.size(), len(keys))]
		var left []bucket.KeyError
		var late bool
		if left, late, err = s.deleteOnce(ctx, batch); err != nil {
			break
		}
		keys = keys[len(batch):]
		if late && len(batch) > 1 {
			s.deletes.timedOut(len(batch))
			keys = slices.Concat((&bucket.DeleteError{Failed: left}).Keys(), keys)
			continue
		}
		for _, f := range left {
			s.client.count.refused.Add(1)
			if event := s.opt.Events.DeleteFailed; event != nil {
				event(f.Key, f.Err)
			}
		}
		failed = append(failed, left...)
		if late && len(keys) > 0 {
			err = meta.Errorf(meta.ErrUnavailable, "bucket %s did not delete one object within the delete window: %w", s.bucket.Location(), left[0].Err)
		}
	}
	for _, key := range keys {
		failed = append(failed, bucket.KeyError{Key: key, Err: err})
	}
	return failed, err
}

// deleteOnce sends one request. It returns the keys that may still exist, and whether
// the delete window ended first.
func (s *Store) deleteOnce(ctx context.Context, batch []string) (left []bucket.KeyError, late bool, err error) {
	select {
	case s.deletes.checking <- struct{}{}:
	case <-ctx.Done():
		return nil, false, meta.Errorf(meta.ErrUnavailable, "wait for the check of the claim: %w", context.Cause(ctx))
	}
	checking, cancel := context.WithTimeout(ctx, s.opt.GetTimeout)
	until, err := s.ownership.deleteUntil(checking)
	cancel()
	<-s.deletes.checking
	if err != nil {
		return nil, false, err
	}
	window, cancel := context.WithTimeout(ctx, until.Sub(s.opt.Now()))
	defer cancel()
	began := time.Now()
	err = s.bucket.Delete(window, batch)
	var partial *bucket.DeleteError
	switch {
	case err == nil:
		s.deletes.finished(len(batch), time.Since(began) < s.opt.DeleteWindow/5)
	case errors.As(err, &partial):
		left = partial.Failed
	case window.Err() == nil:
		return nil, false, err
	default:
		for _, key := range batch {
			left = append(left, bucket.KeyError{Key: key, Err: err})
		}
	}
	s.noteDeleted(batch, left)
	return left, len(left) > 0 && window.Err() != nil && ctx.Err() == nil, nil
}

// noteDeleted counts and forgets the keys of a batch that are gone.
func (s *Store) noteDeleted(batch []string, left []bucket.KeyError) {
	stays := make(map[string]bool, len(left))
	for _, f := range left {
		stays[f.Key] = true
	}
	for _, key := range batch {
		if stays[key] {
			continue
		}
		s.mu.Lock()
		delete(s.seen, key)
		delete(s.givenUp, key)
		s.mu.Unlock()
		s.client.count.deleted.Add(1)
		if f := s.opt.Events.Deleted; f != nil {
			f(key)
		}
	}
}

// remove is [Store.Remove] for callers that only count.
func (s *Store) remove(ctx context.Context, keys []string) (deleted, failed int, err error) {
	left, err := s.Remove(ctx, keys)
	return len(keys) - len(left), len(left), err
}
