package plan

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/varve-io/varve/tiering/pack"
)

var long = flag.Bool("long", false, "explore larger scopes, which takes minutes")

// explorer goes through every order of the events that a scope allows, depth first. It drives this
// package's code and pack.Resolve; their callers are modelled.
type explorer struct {
	scope
	seen, checked, settled map[digest]struct{}
	keys                   map[string]pack.Key
	trace                  []string
	err                    error
	offer                  func(name string, event func(*world) error) // if set, it gets the events instead
}

func newExplorer(s scope) *explorer {
	return &explorer{scope: s, seen: map[digest]struct{}{}, checked: map[digest]struct{}{}, settled: map[digest]struct{}{}, keys: map[string]pack.Key{}}
}

// explore returns the number of states, and the first violation with the events that led to it.
func explore(s scope) (states int, err error) {
	x := newExplorer(s)
	w := newWorld(&s)
	x.actions(&w)
	return len(x.seen), x.err
}

func firstVisit(set map[digest]struct{}, d digest) bool {
	n := len(set)
	set[d] = struct{}{}
	return len(set) > n
}

// try applies an event to a copy of a state, and explores the result if it is new.
func (x *explorer) try(from *world, name string, event func(*world) error) {
	if x.offer != nil {
		x.offer(name, event)
		return
	}
	if x.err != nil {
		return
	}
	w := *from
	err := event(&w)
	data := w.dataDigest()
	if err == nil && !firstVisit(x.seen, w.digest(data)) {
		return
	}
	x.trace = append(x.trace, name)
	if err == nil {
		err = x.check(&w, data)
	}
	if err != nil {
		x.err = fmt.Errorf("%w\n\t%s", err, strings.Join(x.trace, "\n\t"))
	}
	x.actions(&w)
	x.trace = x.trace[:len(x.trace)-1]
}

func (x *explorer) check(w *world, data digest) error {
	if firstVisit(x.checked, data) {
		if err := w.checkReads(); err != nil {
			return err
		}
		if err := x.checkRestores(w); err != nil {
			return err
		}
	}
	c := &w.clusters[0]
	if c.generation != 0 && c.rounds[0].step == idle && c.rounds[1].step == idle && firstVisit(x.settled, data.add(c.root.digest()).events(c.cuts)) {
		return x.checkProgress(*w)
	}
	return nil
}

// scopes are explored in full. The second budget of each replaces the first in the long form.
var scopes = []struct {
	name string
	scope
	long budget
}{
	{"Marks", scope{budget: budget{Records: 2, Commands: 1, Trims: 1, Segments: 1, Rounds: 2}}, budget{Records: 3, Commands: 1, Trims: 2, Segments: 1, Rounds: 3}},
	{"StaleListings", scope{budget: budget{Records: 2, Trims: 1, Duplicates: 1, Omissions: 1, Rounds: 2}}, budget{Records: 3, Trims: 1, Duplicates: 1, Omissions: 2, Rounds: 3}},
	{"Crashes", scope{budget: budget{Records: 2, Trims: 1, Rounds: 3, Crashes: 2}}, budget{Records: 3, Trims: 1, Rounds: 4, Crashes: 3}},
	{"TwoCompactors", scope{budget: budget{Records: 2, Rounds: 3}, Compactors: 2}, budget{Records: 2, Trims: 1, Duplicates: 1, Rounds: 3, Crashes: 1}},
	{"Snapshots", scope{budget: budget{Records: 2, Trims: 1, Segments: 1, Snapshots: 1, Rounds: 1}}, budget{Records: 2, Commands: 1, Trims: 1, Segments: 1, Snapshots: 1, Rounds: 2}},
	{"StaleSnapshots", scope{budget: budget{Records: 2, Trims: 1, Snapshots: 1, Omissions: 1, Rounds: 1}}, budget{Records: 2, Trims: 1, Segments: 1, Snapshots: 1, Omissions: 1, Rounds: 2}},
	{"Abandons", scope{budget: budget{Records: 2, Trims: 1, Abandons: 1, Omissions: 1, Rounds: 1}}, budget{Records: 2, Trims: 1, Segments: 1, Abandons: 1, Omissions: 1, Rounds: 2}},
	{"TwoAbandons", scope{budget: budget{Records: 2, Abandons: 2, Rounds: 1}}, budget{Records: 2, Segments: 1, Abandons: 2, Rounds: 2}},
	{"AbandonAndSnapshot", scope{budget: budget{Records: 2, Abandons: 1, Snapshots: 1, Rounds: 1}}, budget{Records: 2, Trims: 1, Abandons: 1, Snapshots: 1, Rounds: 2}},
	{"AbandonAndRestore", scope{budget: budget{Records: 2, Segments: 1, Abandons: 1, Restores: 1}}, budget{Records: 2, Segments: 1, Trims: 1, Abandons: 1, Restores: 1, Rounds: 1}},
	{"Purges", scope{budget: budget{Records: 1, Trims: 1, Duplicates: 1, Snapshots: 1, Deletes: 1, Rounds: 1, Crashes: 1}, Bystander: true},
		budget{Records: 2, Trims: 1, Duplicates: 1, Snapshots: 1, Deletes: 1, Rounds: 2, Crashes: 1}},
	{"TwoRestores", scope{budget: budget{Records: 2, Restores: 2, Rounds: 1}, OldRuns: true}, budget{Records: 2, Restores: 2, Omissions: 1, Rounds: 2}},
	{"RestoredSnapshots", scope{budget: budget{Records: 2, Snapshots: 1, Restores: 2, Rounds: 1}}, budget{Records: 2, Trims: 1, Segments: 1, Snapshots: 1, Restores: 2, Rounds: 1}},
	{"Backups", scope{budget: budget{Records: 3, Rounds: 3, Backups: 1}}, budget{Records: 3, Rounds: 4, Backups: 1, Crashes: 1}},
	{"Damage", scope{budget: budget{Records: 2, Duplicates: 1, Damages: 1, LostEntries: 1, Rounds: 2}, Bystander: true},
		budget{Records: 2, Trims: 1, Duplicates: 1, Damages: 1, LostEntries: 1, Abandons: 1, Rounds: 2}},
}

// Rows: S7, S8, S9, S10, S11, S12, S13, S14, S15
func TestExplore(t *testing.T) {
	for _, s := range scopes {
		t.Run(s.name, func(t *testing.T) {
			if *long {
				s.budget = s.long
			}
			states, err := explore(s.scope)
			if err != nil {
				t.Fatalf("after %d states: %v", states, err)
			}
			if t.Logf("%d states", states); states < 1000 {
				t.Errorf("the search reached %d states, want at least 1,000", states)
			}
		})
	}
}

// walk checks one random order of events, and returns the first violation.
func walk(s scope, seed uint64) error {
	x, w, random := newExplorer(s), newWorld(&s), rand.New(rand.NewPCG(seed, 0))
	// Each walk prefers other kinds of events, so that rare ones also happen late.
	weights := map[string]float64{}
	for {
		var next func(*world) error
		chosen, total := "", 0.0
		x.offer = func(name string, event func(*world) error) {
			kind := name[:min(len(name), 10)]
			if weights[kind] == 0 {
				weights[kind] = math.Exp(4 * random.Float64())
			}
			if total += weights[kind]; random.Float64()*total <= weights[kind] {
				chosen, next = name, event
			}
		}
		if x.actions(&w); next == nil || len(x.trace) == 150 {
			return nil
		}
		x.trace = append(x.trace, chosen)
		err := next(&w)
		if err == nil {
			err = x.check(&w, w.dataDigest())
		}
		if err != nil {
			return fmt.Errorf("%w\n\t%s", err, strings.Join(x.trace, "\n\t"))
		}
	}
}

// Random walks combine more events than can be explored in full.
// Rows: S7, S8, S9, S10, S11, S12, S13
func TestExploreAtRandom(t *testing.T) {
	s := scope{Compactors: 2, Bystander: true, OldRuns: true, budget: budget{
		Records: 5, Commands: 2, Trims: 3, Segments: 2, Duplicates: 2, Rounds: 10, Crashes: 2, Omissions: 3, Snapshots: 2, Abandons: 3, Restores: 2,
	}}
	walks := uint64(200)
	if *long {
		walks = 5000
	}
	for seed := range walks {
		s.Deletes = int8(bit(seed%4 == 0))
		if err := walk(s, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// Each rule is needed: the explorer finds a violation without it. The long form also shows that the
// same scope has none with it.
// Rows: S7, S8, S9, S10, S11, S12, S13, S14, S15
func TestExploreCatchesMutations(t *testing.T) {
	rounds := budget{Records: 3, Rounds: 3}
	snapshot := budget{Records: 2, Snapshots: 1, Rounds: 1}
	abandon := budget{Records: 2, Abandons: 1, Rounds: 1}
	restore := budget{Records: 2, Restores: 1, Rounds: 1}
	backup := budget{Records: 3, Rounds: 3, Backups: 1}
	tested := map[any]bool{}
	for _, m := range []struct {
		name string
		scope
	}{
		{"S7/commitBlindly", scope{skip: commitBlindly, budget: budget{Records: 2, Rounds: 2}, Compactors: 2}},
		{"S7/skipRootCheck", scope{skip: skipRootCheck, budget: backup}},
		{"S7/rootsBeforeDrafts", scope{off: rootsBeforeDrafts, budget: budget{Records: 3, Rounds: 4, Crashes: 1, Backups: 1}}},
		{"S8/publishBlindly", scope{skip: publishBlindly, budget: rounds, Compactors: 2}},
		{"S8/deleteUnpublished", scope{skip: deleteUnpublished, budget: rounds}},
		{"S8/deleteUnclaimed", scope{skip: deleteUnclaimed, budget: restore, OldRuns: true}},
		{"S8/newestRootFirst", scope{off: newestRootFirst, budget: budget{Records: 3, Rounds: 3, Crashes: 2}}},
		{"S8/trustRootListing", scope{off: trustRootListing, budget: abandon}},
		{"S8/touchForeign", scope{off: touchForeign, budget: restore}},
		{"S9/deleteUnlisted", scope{skip: deleteUnlisted, budget: budget{Records: 1, Rounds: 2, Omissions: 1}}},
		{"S9/trustIndex", scope{off: trustIndex, budget: budget{Records: 2, Abandons: 1, Rounds: 2, LostEntries: 1}}},
		{"S9/preferFound", scope{off: preferFound, budget: budget{Records: 1, Duplicates: 3, Rounds: 4}, Compactors: 2}},
		{"S9/dropLinks", scope{off: dropLinks, budget: budget{Records: 1, Commands: 2, Restores: 1}}},
		{"S9/trustAbandonCut", scope{off: trustAbandonCut, budget: abandon}},
		{"S10/restoreWithoutGapCheck", scope{skip: restoreWithoutGapCheck, budget: budget{Records: 2}}},
		{"S11/ignorePins", scope{off: ignorePins, budget: snapshot}},
		{"S11/ignoreFrozen", scope{off: ignoreFrozen, budget: snapshot}},
		{"S11/commitDespiteSnapshot", scope{skip: commitDespiteSnapshot, budget: snapshot}},
		{"S11/captureCachedMark", scope{skip: captureCachedMark, budget: snapshot}},
		{"S11/ignoreCutMark", scope{off: ignoreCutMark, budget: abandon}},
		{"S11/commitDespiteCut", scope{skip: commitDespiteCut, budget: abandon}},
		{"S11/abandonBlindly", scope{skip: abandonBlindly, budget: abandon}},
		{"S11/readBehindCatalog", scope{skip: readBehindCatalog, budget: budget{Records: 2, Abandons: 1, Omissions: 1, Rounds: 1}}},
		{"S12/dropBeforeTombstone", scope{skip: dropBeforeTombstone, budget: budget{Records: 1, Deletes: 1, Rounds: 1}}},
		{"S12/forgetUnneeded", scope{off: forgetUnneeded, budget: budget{Records: 1, Trims: 1, Deletes: 1, Rounds: 1}, Bystander: true}},
		{"S12/listUploadsOnly", scope{skip: listUploadsOnly, budget: budget{Records: 2, Deletes: 1, Rounds: 1, Crashes: 1}}},
		{"S12/purgeKeepsPins", scope{off: purgeKeepsPins, budget: budget{Records: 1, Snapshots: 1, Deletes: 1}}},
		{"S13/restoreWithoutCuts", scope{skip: restoreWithoutCuts, budget: budget{Records: 2, Snapshots: 1, Restores: 1}}},
		{"S13/chooseIgnoresCuts", scope{off: chooseIgnoresCuts, budget: budget{Records: 2, Snapshots: 1, Restores: 1}}},
		{"S14/ignoreDamage", scope{off: ignoreDamage, budget: budget{Records: 1, Duplicates: 1, Damages: 1, Rounds: 1}}},
		{"S15/serveWithoutMarker", scope{skip: serveWithoutMarker, budget: budget{Records: 1, Restores: 1}}},
		{"S15/ignoreMarkers", scope{off: ignoreMarkers, budget: budget{Records: 1, Restores: 1}}},
	} {
		tested[m.off], tested[m.skip] = true, true
		t.Run(m.name, func(t *testing.T) {
			states, err := explore(m.scope)
			if err == nil {
				t.Fatalf("no violation in %d states", states)
			}
			t.Logf("after %d states: %v", states, err)
			if m.off, m.skip = 0, 0; *long {
				if _, err := explore(m.scope); err != nil {
					t.Errorf("the same scope fails without the mutation: %v", err)
				}
			}
		})
	}
	for m := mutation(1); m <= rootsBeforeDrafts; m++ {
		if !tested[m] {
			t.Errorf("mutation %d is not tested", m)
		}
	}
	for f := fault(1); f <= serveWithoutMarker; f++ {
		if !tested[f] {
			t.Errorf("fault %d is not tested", f)
		}
	}
}
