package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// confirmWait bounds the wait for the catalog in [Records.confirmDuplicate].
const confirmWait = 2 * time.Second

// confirmDuplicate fails unless the catalog says that a shard still exists.
//
// A leader recognizes a duplicate without asking its followers, so it does so even if it has missed the delete of its
// stream. A writer begins again at 0 in a new stream of the same name, and would be told that its records are stored.
func (s Records) confirmDuplicate(ctx context.Context, id meta.ShardID) error {
	bounded, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()
	var worker api.Workers // The goroutine of a connection would keep the stack that the catalog needs.
	worker.Go(func() error {
		_, err := s.core.Catalog.Shard(bounded, id)
		return err
	})
	err := worker.Wait()
	if err == nil {
		return nil
	}
	if errors.Is(err, meta.ErrDeleted) {
		s.broker.Streams().Forget(id.Stream)
		return err
	}
	return api.OutcomeUnknown(meta.Errorf(meta.ErrUnavailable, "stream %s: cannot confirm a repeated request without the catalog: send it again: %v", id.Stream, err))
}
