package streamapi

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// deleteRecorded deletes a stream, and fails unless the bucket has recorded that. Clients take "not found" for the
// success of an earlier attempt, so that answer waits for the bucket too.
func (s Streams) deleteRecorded(ctx context.Context, n meta.StreamName, want meta.Incarnation) (Deleted, error) {
	out, err := s.delete(ctx, n, want)
	if api.IsGone(err) {
		return s.repeatDelete(ctx, n, want, err)
	}
	if err != nil {
		return Deleted{}, err
	}
	if !out.Safe {
		s.unrecorded.Put(n, out.Incarnation)
		return Deleted{}, api.Unrecorded(fmt.Sprintf("stream %s, incarnation %d, is deleted", n, out.Incarnation))
	}
	s.unrecorded.Delete(n)
	return out, nil
}

// repeatDelete answers a delete that has failed with the error absent.
func (s Streams) repeatDelete(ctx context.Context, n meta.StreamName, want meta.Incarnation, absent error) (Deleted, error) {
	if err := s.broker.SecureDeleted(ctx, n); err != nil {
		return Deleted{}, api.Unrecorded(fmt.Sprintf("stream %s is deleted", n))
	}
	incarnation, failedBefore := s.unrecorded.Get(n)
	if !failedBefore {
		return Deleted{}, absent
	}
	if want != 0 && want != incarnation {
		return Deleted{}, absent
	}
	s.unrecorded.Delete(n)
	return Deleted{Incarnation: incarnation, Safe: true}, nil
}

// undeletedCopies names the streams that undeletes have made of some purged ones.
func (s Streams) undeletedCopies(ctx context.Context, purged ...meta.StreamName) ([]string, error) {
	copies, err := s.catalog.Undeletes().Copies(ctx, purged)
	names := make([]string, len(copies))
	for i, n := range copies {
		names[i] = n.String()
	}
	return names, err
}
