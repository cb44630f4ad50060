package paged

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// throttleDelay is added to each creation and deletion of a stream while packing does not keep up.
	throttleDelay = 50 * time.Millisecond
	// throttleAfter is the number of creations and deletions after which a broker looks again whether that is so.
	throttleAfter = 256
)

// throttle is this process's knowledge of keyPagesBehind.
type throttle struct {
	writes atomic.Uint64
	behind atomic.Bool
}

// slowDown delays a transaction that adds to the backlog of the pager, while that is too large.
func (p *Store) slowDown(ctx context.Context, t kvstore.Transaction) error {
	if !p.enabled.Load() || !t.Grows && !slices.ContainsFunc(t.Then, p.isSlowedDelete) {
		return nil
	}
	if p.throttle.writes.Add(1)%throttleAfter == 0 || p.throttle.behind.Load() {
		_, behind, _, err := p.KV.Get(readscope.AllowRecent(readscope.New(ctx)), keyPagesBehind)
		if err != nil {
			return err
		}
		p.throttle.behind.Store(behind)
	}
	if !p.throttle.behind.Load() {
		return nil
	}
	select {
	case <-time.After(throttleDelay):
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "catalog: %w", ctx.Err())
	}
}

// isSlowedDelete reports whether an operation deletes from a folder with [Folder.SlowsDeletes].
func (p *Store) isSlowedDelete(op kvstore.Op) bool {
	if !op.Delete {
		return false
	}
	f := p.folders.find(op.Key)
	return f != nil && f.SlowsDeletes
}
