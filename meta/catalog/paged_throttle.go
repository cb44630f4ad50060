package catalog

import (
	"context"
	"slices"
	"strings"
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

// pagingThrottle is this process's knowledge of keyPagesBehind.
type pagingThrottle struct {
	writes atomic.Uint64
	behind atomic.Bool
}

// slowDown delays a transaction that adds to the backlog of the pager, while that is too large.
func (p *pagedKV) slowDown(ctx context.Context, t kvstore.Transaction) error {
	deletesStream := func(op kvstore.Op) bool { return op.Delete && strings.HasPrefix(op.Key, dirStreams) }
	if !p.enabled.Load() || !t.Grows && !slices.ContainsFunc(t.Then, deletesStream) {
		return nil
	}
	if p.throttle.writes.Add(1)%throttleAfter == 0 || p.throttle.behind.Load() {
		_, behind, _, err := p.KV.Get(Recent(readscope.New(ctx)), keyPagesBehind)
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
