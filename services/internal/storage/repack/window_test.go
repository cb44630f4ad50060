package repack

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: S9, S11, S12
func TestRoundsKeepWhatIsNeededWithAnyWindows(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.must(w.leader.PackIndex().Prepare(w.Context()))
				random, p := rand.New(rand.NewPCG(seed, 0)), w.start()
				p.sizes = sizes{part: 1 + random.IntN(4000), window: 1 + random.IntN(10), found: 1 + random.IntN(60)}
				p.opts.Limits.BatchSlices, p.opts.Limits.Fanout = 1+random.IntN(40), 2
				p.run()
				var pinned []*shard
				for step := range 20 {
					due := []*shard{w.create(fmt.Sprintf("s%d%c%d", random.IntN(3), "-/a"[random.IntN(3)], step))}
					for _, s := range w.shards[:step] {
						switch n := random.IntN(20); {
						case s.deleted:
						case n == 0:
							w.delete(s, len(w.pins[s.id]) == 0)
						case n == 1:
							w.snapshot(s)
							pinned = append(pinned, new(*s))
						case n == 2:
							s.start, due = s.next, append(due, s)
						case n < 12:
							due = append(due, s)
						}
					}
					w.archive(1+random.IntN(3), due...)
					time.Sleep(interval)
				}
				time.Sleep(2 * interval)
				w.check(pinned...)
				w.dropSnapshots()
				time.Sleep(10 * interval)
				w.checkAll()
				for _, s := range w.shards {
					if s.deleted {
						w.wantErased(s)
					}
				}
				w.wantNotes(0, "at the end")
				w.wantTidy()
				p.wantProblem("")
				p.faults.ResetCounts()
				if time.Sleep(2 * interval); p.faults.Count(fault.Put) > 0 {
					w.Error("rounds without new work still write, want them to have settled")
				}
			})
		})
	}
}

// Rows: S12
func TestPacksBeyondTheLimitOfARoundKeepAPurgeOpen(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(2, a)
		w.archive(1, a, b)
		w.delete(b, true)
		p := w.start()
		p.sizes.found = 1
		_, err := p.catalogRoot(w.Context())
		w.must(err)
		_, _, err = p.runRound(w.Context(), false)
		w.must(err)
		time.Sleep(p.opts.Store.PackIndex().RootGrace())
		p.reclaim(w.Context())
		if n := len(w.root().Packs); n != 1 {
			w.Errorf("the first round indexed %d packs, want 1", n)
		}
		w.wantNotes(1, "while a pack is not indexed")
		p.run()
		time.Sleep(interval / 2)
		w.wantErased(b)
		w.wantNotes(0, "before the next regular round")
		w.checkAll()
	})
}

// Rows: S9, S14
func TestAPartThatIsDamagedAfterItWasCountedIsRebuilt(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		w.archive(1, a, w.create("b"))
		p := w.start()
		p.converge()
		w.flip(w.root().Parts[1].Key.String(), middle)
		w.delete(a, true) // Only the damaged part says that the pack is still needed.
		p.run()
		time.Sleep(interval / 2)
		w.wantErased(a)
		w.checkAll()
		p.wantProblem("")
	})
}

func TestRewritesAreWrittenInBatches(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range 16 {
			w.archive(1, w.create(fmt.Sprint("s", i)))
		}
		p := w.start()
		p.opts.Limits.BatchSlices = 4
		p.converge()
		if packs := w.root().Packs; len(packs) != 4 {
			w.Errorf("packs = %+v, want 4 with 4 slices each", packs)
		}
		w.checkAll()
	})
}

// Rows: S9
func TestDamageInOneWindowKeepsTheSoundCopyInAnother(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b, gone := w.create("a"), w.create("b"), w.create("a2")
		twice := w.slice(b)
		damaged := w.upload(w.slice(a), w.slice(gone), twice).Key.String()
		p := w.start()
		p.opts.Limits.BatchSlices = 1
		p.converge()
		w.flip(damaged, inText(a.record(0)))
		w.flip(damaged, inText(b.record(0)))
		w.upload(twice)
		w.delete(gone, true)
		p.run()
		time.Sleep(10 * interval)
		if len(w.holding(b.record(0))) == 0 {
			w.Error("the only sound copy of a record was deleted")
		}
	})
}
