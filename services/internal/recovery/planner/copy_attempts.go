package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
		if o.Known = p; final {
			break
		}
	}
	return nil, nil, err
}

// suspects are the shards in which a copy has met damage.
type suspects map[meta.ShardID]suspect

type suspect struct {
	mark tiering.ManifestID
	read bool // The next plan reads all of its records, so that its losses are true.
}

// add notes the damage that a copier's plan does not know, and returns one case of it. An object that is missing only
// once has probably been replaced by a running cluster. Reading its shard would give that time to replace more.
func (s suspects) add(c *copier) (found error) {
	if len(c.Damaged) == 0 {
		return nil
	}
	err := c.each(func(h *holding) {
		sh, damage := h.planned, c.Damaged[h.id]
		if damage != nil && (!sh.Read || sh.Damage == nil && len(sh.Losses) == 0 && sh.Notice == "") {
			s[h.id] = suspect{sh.Chosen, s[h.id].read || s[h.id].mark == sh.Chosen || errors.Is(damage, meta.ErrCorrupt)}
			found = fmt.Errorf("copying shard %s: %w", h.id, damage)
		}
	})
	return cmp.Or(err, found)
}
