package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// copyAttempts bounds how often a copy begins again because objects have moved.
const copyAttempts = 10

// Copy plans a bucket, and copies the plan's tombstones and the objects of its shards to a store that holds its
// claim, except what is there already. Slices go into new packs, so no byte of another stream is copied. It publishes
// no root and deletes nothing.
//
// If it meets damage which the plan does not know, it plans again, and the next attempt has only the rest to copy. Accept
// may refuse each plan.
func Copy(ctx context.Context, from, to *tiering.Store, o Options, c Copying, accept func(*Plan) error) (_ *Plan, _ *Copied, err error) {
	s, deep := suspects{}, o.Deep
	o.Deep = func(id meta.ShardID) bool { return s[id].read || deep != nil && deep(id) }
	closeKnown := func() {
		if o.Known != nil {
			o.Known.Close()
		}
	}
	defer closeKnown()
	for range copyAttempts {
		var p *Plan
		if p, err = Read(ctx, from, o); errors.Is(err, errChanging) || errors.Is(err, tiering.ErrPacksMoved) {
			continue
		} else if err != nil {
			break
		}
		copying := newCopier(p, to, c)
		if err = accept(p); err == nil {
			err = copying.run(ctx)
		}
		final := err != nil
		if err = cmp.Or(err, s.add(copying)); err == nil {
			return p, copying.Copied, nil
		}
		copying.Close()
		closeKnown()
		if o.Known, p.doubted = p, copying.Damaged; final {
			break
		}
	}
	return nil, nil, err
}

// suspects are the shards in which a copy has met damage.
type suspects map[meta.ShardID]suspect

type suspect struct {
	failed []string // the keys of the objects, sorted
	read   bool     // The next plan reads all of its records, so that its losses are true.
}

// add notes the damage that a copier's plan does not know, and returns one case of it. An object that is missing only
// once has probably been replaced by a running cluster. Reading its shard would give that time to replace more.
func (s suspects) add(c *copier) (found error) {
	for id, damage := range c.Damaged {
		before, failed, repeated := s[id], slices.Compact(slices.Sorted(slices.Values(c.failed[id]))), 0
		for _, key := range failed {
			if _, again := slices.BinarySearch(before.failed, key); again {
				repeated++
			}
		}
		s[id] = suspect{failed, before.read || repeated > 0 || errors.Is(damage, meta.ErrCorrupt)}
		if !c.reported[id] || repeated < len(failed) {
			found = fmt.Errorf("copying shard %s: %w", id, damage)
		}
	}
	return found
}
