package repack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// deleteChunk is how many objects are deleted after one look at the catalog.
const deleteChunk = 5000

// deletes is the state of the deletions that published roots allow.
type deletes struct {
	queue     []pending         // oldest first
	gone      map[pack.Key]bool // the objects in the root's list that this broker has deleted
	rescued   map[pack.Key]bool // the damaged packs for which a round has searched the packs that await deletion
	verified  uint64            // the newest root whose rewritten packs were sound after their grace
	done      uint64            // the newest root whose deletions have all succeeded
	inherited uint32            // the roots of earlier generations go too
	failures  int               // in a row

	moved map[meta.ShardID]bool // see noteMoved
}

// pending is a root that waits for its grace.
type pending struct {
	root   *pack.Root // without its parts and packs
	due    time.Time
	queued time.Time
}

// retain forgets the deleted objects that a new root no longer lists.
func (d *deletes) retain(root *pack.Root) {
	maps.DeleteFunc(d.gone, func(key pack.Key, _ bool) bool { return !listsForDeletion(root, key) })
}

// reappeared reports whether a deleted object is listed, as it is after an upload that landed late.
func (d *deletes) reappeared(listed map[pack.Key]pack.Ref) bool {
	for key := range d.gone {
		if _, ok := listed[key]; ok {
			return true
		}
	}
	return false
}

func listsForDeletion(root *pack.Root, key pack.Key) bool {
	_, found := slices.BinarySearchFunc(root.Delete, key, pack.Key.Compare)
	return found
}

// scheduleDeletes queues the deletions of the published root, unless they are queued or done.
func (r *round) scheduleDeletes(audit bool) {
	d := &r.deletes
	redo := audit || d.inherited != r.inherited || d.reappeared(r.listed)
	maps.DeleteFunc(d.gone, func(key pack.Key, _ bool) bool {
		_, listed := r.listed[key]
		return listed
	})
	d.inherited, d.rescued = r.inherited, r.rescued
	queued := len(d.queue) > 0 && d.queue[len(d.queue)-1].root.Number == r.root.Number
	if !queued && (redo || d.done < r.root.Number) {
		root := &pack.Root{Generation: r.root.Generation, Number: r.root.Number, Delete: r.root.Delete}
		now := time.Now()
		d.queue = append(d.queue, pending{root: root, due: now.Add(r.opts.Store.PackIndex().RootGrace()), queued: now})
	}
}

// reclaim does the deletions whose grace is over, and returns when the next are due, or zero.
func (c *Compactor) reclaim(ctx context.Context) time.Time {
	if c.takeTurn(ctx) != nil {
		return time.Time{}
	}
	defer c.endTurn()
	d := &c.deletes
	c.keepStates()
	for len(d.queue) > 1 && !time.Now().Before(d.queue[1].due) {
		d.queue = d.queue[1:] // A root repeats what its predecessor has not deleted.
	}
	if len(d.queue) > 0 && !time.Now().Before(d.queue[0].due) {
		running, cancel := context.WithTimeout(ctx, roundTimeout)
		defer cancel()
		err := c.deleteUnder(running, d.queue[0].root)
		if err == nil {
			d.done, d.failures = d.queue[0].root.Number, 0
			err = c.endPurges(running)
		}
		switch {
		case err == nil:
			d.queue = d.queue[1:]
			c.report.set(topicDeletes, "")
		case errors.Is(err, errOvertaken):
			*d, c.settled = deletes{}, settled{}
		default:
			d.queue[0].due = time.Now().Add(job.Backoff{First: firstPause, Max: c.opts.Interval}.Delay(d.failures + 1))
			if d.failures++; ctx.Err() == nil {
				c.report.deleteFailed(d.failures, err)
			}
		}
	}
	if len(d.queue) == 0 {
		d.moved = nil
		return time.Time{}
	}
	return d.queue[0].due
}

// keepStates postpones the due deletions whose packs a restore may need.
func (c *Compactor) keepStates() {
	if c.opts.KeepStates == nil {
		return
	}
	now := time.Now()
	window := c.opts.KeepStates()
	for i := range c.deletes.queue {
		p := &c.deletes.queue[i]
		if !now.Before(p.due) && now.Sub(p.queued) < window {
			p.due = now.Add(c.opts.Interval / pollsPerRound)
		}
	}
}

// deleteUnder deletes what a published root makes garbage, in the order of [plan.Deletions].
func (c *Compactor) deleteUnder(ctx context.Context, root *pack.Root) error {
	// The current root must list an object too. One that it has forgotten can be uploaded and indexed again.
	left := *root
	left.Delete = slices.DeleteFunc(slices.Clone(root.Delete), func(key pack.Key) bool { return c.deletes.gone[key] || !listsForDeletion(c.root, key) })
	held, err := c.holdMoved(ctx, &left)
	if err != nil {
		return err
	}
	stages, err := plan.Deletions(&left, func(id pack.RootID) (bool, error) { return c.opts.Store.PackIndex().HasRoot(ctx, id) })
	if err != nil {
		return err
	}
	listed, err := c.opts.Store.PackIndex().ListRoots(ctx)
	if err == nil {
		err = c.ensureRoot(ctx) // Without it, a restore depends on an earlier root and its objects.
	}
	if err == nil {
		err = c.verifyReplacements(ctx, root.Published(), listed)
	}
	if err != nil {
		return err
	}
	for _, stage := range slices.Concat(c.strayRoots(listed, root.Published(), stages), stages) {
		var failed error
		for keys := range slices.Chunk(stage, deleteChunk) {
			refused, err := c.remove(ctx, keys)
			if err != nil {
				return err
			}
			failed = cmp.Or(failed, refused)
		}
		if failed != nil {
			return failed
		}
	}
	return held
}

// strayRoots returns one stage for each earlier root that the given stages lack: those of inherited
// generations, and any that lies before a gap.
func (c *Compactor) strayRoots(listed []pack.RootID, current pack.RootID, stages [][]string) (strays [][]string) {
	for _, id := range listed {
		ours := id.Generation == current.Generation || id.Generation < c.deletes.inherited
		if ours && id.Compare(current) < 0 && !slices.ContainsFunc(stages, func(keys []string) bool { return keys[0] == id.String() }) {
			strays = append(strays, []string{id.String()})
		}
	}
	return strays
}

// remove deletes objects while the catalog names this compactor's root. Refused says that the
// bucket has kept some of them.
func (c *Compactor) remove(ctx context.Context, keys []string) (refused, err error) {
	if err := c.stillNamed(c.named)(ctx); err != nil {
		return nil, err
	}
	failed, err := c.opts.Store.Remove(ctx, keys)
	left := make(map[string]bool, len(failed))
	for _, f := range failed {
		left[f.Key] = true
	}
	if c.deletes.gone == nil {
		c.deletes.gone = map[pack.Key]bool{}
	}
	for _, s := range keys {
		if key, err := pack.ParseKey(s); err == nil && !left[s] {
			c.deletes.gone[key] = true
		}
	}
	c.report.deleted.Add(float64(len(keys) - len(failed)))
	if len(failed) > 0 {
		refused = fmt.Errorf("check that this broker may delete below %s and %s: %w", pack.Folder, pack.RootFolder, &bucket.DeleteError{Failed: failed})
	}
	return refused, err
}
