package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// verify reads the newest manifest of a batch, and what that has in the place of the batch's objects. When the
// time is up, it leaves the objects of further replacements to the next pass.
func (c *Collector) verify(ctx context.Context, b *batch, until time.Time) error {
	unneeded := map[string]bool{}
	for _, it := range c.queue.unneeded(b, time.Now()) {
		unneeded[it.Key] = true
	}
	if !slices.ContainsFunc(b.items, item.NeedsGrace) && len(unneeded) == 0 {
		b.items = slices.DeleteFunc(b.items, func(it item) bool { return !it.GivenUp }) // Nothing has replaced those.
		return nil
	}
	v := tiering.NewVerifier(c.opts.Store)
	defer v.Close()
	m, err := v.Manifest(ctx, b.shard, cmp.Or(b.manifests.Newest, b.manifests.Base))
	if err != nil {
		return err
	}
	inLogOrder(b.items)
	var replaced []string
	for _, it := range b.items {
		if it.NeedsGrace() {
			replaced = append(replaced, it.Key)
		}
	}
	if err := v.ReadAhead(ctx, m, replaced, until); err != nil {
		return err
	}
	for i, it := range b.items {
		if !it.NeedsGrace() && !unneeded[it.Key] {
			continue
		}
		err := v.Replacement(ctx, m, it.Key)
		if err != nil && errors.Is(context.Cause(ctx), errTimeUp) {
			b.items, b.unfinished = b.items[:i], true
			return nil
		} else if err != nil {
			return err
		}
		if time.Now().After(until) && ctx.Err() == nil {
			var stop context.CancelCauseFunc
			ctx, stop = context.WithCancelCause(ctx)
			stop(errTimeUp) // The other inputs of the same replacement need no request, and still pass.
		}
	}
	return nil
}

// inLogOrder brings the inputs of each replacement together, and puts manifests last. The repair of a compacted
// segment may need the null values in later inputs, so those must not go first.
func inLogOrder(items []item) {
	first := make(map[string]meta.LSN, len(items))
	for _, it := range items {
		k, _ := tiering.ParseSegmentKey(it.Key) // Other objects are ordered by their keys.
		first[it.Key] = k.Base
	}
	slices.SortFunc(items, func(x, y item) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(first[x.Key], first[y.Key]), cmp.Compare(x.Key, y.Key))
	})
}

var errTimeUp = errors.New("the pass has no time for further reads")

// NoteDamage records the damage that a [tiering.Verifier] has found in a shard, so that the status shows it and
// the shard is repaired. It ignores other errors. If the note is not written, the next attempt to delete writes it.
func NoteDamage(ctx context.Context, cat *catalog.Catalog, id meta.ShardID, err error) {
	if damage, ok := errors.AsType[*tiering.DamagedError](err); ok {
		why := fmt.Sprintf("object %s is missing or damaged", damage.Key)
		_ = cat.Damage().Note(ctx, catalog.Damage{Shard: id, Offset: damage.First, State: catalog.DamageSuspected, Why: why})
	}
}
