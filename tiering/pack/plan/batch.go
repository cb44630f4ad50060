package plan

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/tiering/pack"
)

// group is the packs that are rewritten together.
type group struct {
	packs    []*packUse
	optional bool // it must halve the number of packs or that of their slices

	slices, runs int // see measure
	outputs      filler

	waiting []Run // the next batch
	held    int   // the slices in it
}

// Rewrite passes the packs that are worth writing to write, in batches of about Limits.BatchSlices slices.
// The batches of one rewrite have the same inputs. It loads the windows that it needs, each up to three times,
// and returns the first error of load or write.
func (t *Totals) Rewrite(load func(window int) (*Window, error), write func(Rewrite) error) error {
	t.sum()
	if t.frozen() {
		return nil
	}
	groups := t.propose()
	if err := t.measure(groups, load); err != nil {
		return err
	}
	groups = t.choose(groups)
	// Purges have a pass of their own, because the caller may stop before all batches are written.
	urgent := 0
	for urgent < len(groups) && groups[urgent].packs[0].urgent() {
		urgent++
	}
	if err := t.writeGroups(groups[:urgent], load, write); err != nil {
		return err
	}
	return t.writeGroups(groups[urgent:], load, write)
}

// writeGroups collects the runs of all groups in one pass. At the limit, it writes the largest batch.
func (t *Totals) writeGroups(groups []*group, load func(int) (*Window, error), write func(Rewrite) error) error {
	held := 0
	flush := func(g *group) error {
		w := Rewrite{Outputs: t.fill(g.waiting)}
		for _, p := range g.packs {
			w.Inputs = append(w.Inputs, p.key)
		}
		held, g.held, g.waiting = held-g.held, 0, nil
		return write(w)
	}
	err := t.eachRun(groups, load, func(g *group, run Run) error {
		for i := 0; i < len(run.Slices) && len(t.windows) > 1; i++ {
			run.Slices[i] = new(*run.Slices[i]) // A copy frees the rest of the window.
		}
		held, g.held, g.waiting = held+len(run.Slices), g.held+len(run.Slices), append(g.waiting, run)
		if held < t.in.Limits.BatchSlices {
			return nil
		}
		return flush(slices.MaxFunc(groups, func(a, b *group) int { return cmp.Compare(a.held, b.held) }))
	})
	for _, g := range groups {
		if err == nil && g.held > 0 {
			err = flush(g)
		}
	}
	return err
}

// measure counts the slices and packs that the optional groups would read and write.
func (t *Totals) measure(groups []*group, load func(int) (*Window, error)) error {
	optional := slices.DeleteFunc(slices.Clone(groups), func(g *group) bool { return !g.optional })
	return t.eachRun(optional, load, func(g *group, run Run) error {
		g.slices, g.runs = g.slices+len(run.Slices), g.runs+1
		g.outputs.place(run, &t.in.Limits)
		return nil
	})
}

// eachRun visits the runs of each group in the order of the index.
func (t *Totals) eachRun(groups []*group, load func(int) (*Window, error), visit func(*group, Run) error) error {
	groupsOf := map[pack.Key][]int{}
	for i, g := range groups {
		for _, p := range g.packs {
			groupsOf[p.key] = append(groupsOf[p.key], i)
		}
	}
	for number, packs := range t.windows {
		wanted := false
		for key, p := range packs {
			wanted = wanted || p.movable && groupsOf[key] != nil
		}
		if !wanted {
			continue
		}
		w, err := load(number)
		if err != nil {
			return err
		}
		moved := make([][]*slot, len(groups))
		for i := range w.slots {
			if s := &w.slots[i]; s.movable() {
				for _, g := range groupsOf[s.Pack] {
					moved[g] = append(moved[g], s)
				}
			}
		}
		for i, g := range groups {
			for _, run := range t.join(moved[i]) {
				if err := visit(g, run); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
