package repack

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// Rows: S9, S14
func TestADamagedSliceKeepsItsPackAndDelaysNoOther(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		bad := w.archive(8, a, b)[3]
		putBack := w.flip(bad.Key.String(), inText(a.record(3)))
		p := w.start()
		p.converge()
		w.check(b)
		if p.wantProblem(bad.Key.String()); !w.exists(bad.Key) || len(w.packs()) != 2 {
			w.Fatalf("packs = %v, want %s and one other", w.packs(), bad.Key)
		}
		if copies := w.holding(b.record(3)); len(copies) != 2 {
			w.Errorf("the sound slice is in %v, want it copied out of the damaged pack", copies)
		}
		putBack()
		p.converge()
		p.wantProblem("")
		w.checkAll()
	})
}

// Rows: S14
func TestADamagedSliceIsReadOnlyOnceADay(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		bad := w.archive(8, a, b)[3]
		w.flip(bad.Key.String(), inText(a.record(3)))
		p := w.start()
		p.run()
		time.Sleep(3 * interval)
		p.faults.Watch(func(c fault.Call) { // Each round reads the index, to see whether a repair has freed the slice.
			if c.Op == fault.Put || c.Op == fault.Get && !strings.HasSuffix(c.Key, ".part") {
				w.Errorf("request %v, want no write and no read of a pack", c)
			}
		})
		time.Sleep(10 * interval)
		p.wantProblem(bad.Key.String())
	})
}

func TestDamageOnTheWayIsNotTakenForDamageInTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		w.archive(8, w.create("a"))
		p := w.start()
		p.faults.Inject(fault.Fault{Op: fault.Get, Corrupt: true, Match: func(c fault.Call) bool { return c.Offset > 0 }})
		w.must(p.cycle(w.Context()))
		if p.wantProblem(""); len(w.packs()) != 1 {
			w.Errorf("packs = %v, want one", w.packs())
		}
		w.checkAll()
	})
}

// Rows: S9, S14
func TestADamagedDirectory(t *testing.T) {
	t.Run("with sound headers", func(t *testing.T) {
		inWorld(t, func(w *world) {
			bad := w.archive(8, w.create("a"), w.create("b"))[3]
			w.flip(bad.Key.String(), func(data []byte) int { return len(data) - pack.FooterSize - 1 })
			p := w.start()
			p.converge()
			w.checkAll()
			if p.wantProblem(""); w.exists(bad.Key) {
				w.Errorf("%s is kept although all its slices were copied", bad.Key)
			}
		})
	})
	t.Run("with a damaged header too", func(t *testing.T) {
		inWorld(t, func(w *world) {
			a, b, c := w.create("a"), w.create("hidden"), w.create("c")
			bad := w.archive(8, a, b)[3]
			putBack := w.flip(bad.Key.String(), last)
			w.flip(bad.Key.String(), inText("hidden"))
			w.archive(1, a, c)
			w.delete(c, true)
			for range 2 { // A new compactor knows of the damage too.
				p := w.start()
				p.converge()
				if p.wantProblem(bad.Key.String()); !w.exists(bad.Key) {
					w.Fatal("a pack that may hold unknown slices was deleted")
				}
			}
			w.check(a)
			if w.wantErased(c); len(w.notes()) != 1 {
				w.Errorf("notes = %v, want the purge to stay open while a pack cannot be read", w.notes())
			}
			putBack()
			p := w.start()
			p.converge()
			p.wantProblem("")
			if w.checkAll(); len(w.notes()) > 0 {
				w.Errorf("notes = %v, want none", w.notes())
			}
		})
	})
	t.Run("in a pack that an operator removes", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.archive(1, w.create("a"))
			junk := pack.Key{Generation: 1, Kind: pack.Uploaded, Number: 1}
			w.put(junk.String(), []byte("this is no pack, but it is long enough to have the footer of one"))
			p := w.start()
			p.converge()
			p.wantProblem(junk.String())
			w.must(w.bucket.Delete(w.Context(), []string{junk.String()}))
			p.converge()
			p.wantProblem("")
			w.wantTidy()
		})
	})
}

// Rows: S9, S14
func TestARefusedPackIsKeptAndDelaysNoOther(t *testing.T) {
	for name, indexed := range map[string]bool{"before it is indexed": false, "when it is rewritten": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, b := w.create("a"), w.create("b")
				bad := w.archive(1, a, b)[0]
				p := w.start()
				if indexed {
					p.converge()
				}
				w.archive(8, a, b)
				allow := p.faults.Inject(fault.Fault{Op: fault.Get, Key: bad.Key.String(), Before: bucket.ErrDenied, Times: -1})
				w.must(p.cycle(w.Context()))
				if p.wantProblem(bad.Key.String()); !w.exists(bad.Key) || len(w.packs()) != 2 {
					w.Fatalf("packs = %v, want %s and one other", w.packs(), bad.Key)
				}
				w.checkAll()
				allow()
				p.converge()
				p.wantProblem("")
				w.checkAll()
				w.wantTidy()
			})
		})
	}
}

// Rows: S9, S11, S14. The part also holds a cut, without which the old lineage's trim would count.
func TestAnIndexPartIsRebuiltFromTheDirectories(t *testing.T) {
	for name, lose := range map[string]func(w *world, p *process, key string){
		"damaged": func(w *world, _ *process, key string) { w.flip(key, middle) },
		"missing": func(w *world, _ *process, key string) { w.must(w.bucket.Delete(w.Context(), []string{key})) },
		"refused": func(_ *world, p *process, key string) {
			p.faults.Inject(fault.Fault{Op: fault.Get, Key: key, Before: bucket.ErrDenied, Times: -1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				b, p := newBusy(w), w.start()
				p.converge()
				lose(w, p, w.root().Parts[0].Key.String())
				p.converge()
				p.wantProblem("")
				b.wantFinished()
			})
		})
	}
}

// Rows: S9, S10
func TestAPackIsKeptWhileItsIndexPartCannotBeRebuilt(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		bad := w.archive(2, a)[0]
		w.start().converge()
		p := w.start() // It has not cached the directory.
		w.flip(w.root().Parts[0].Key.String(), middle)
		putBack := w.flip(bad.Key.String(), last)
		w.flip(bad.Key.String(), inText("logs"))
		w.archive(8, a)
		p.converge()
		if !w.exists(bad.Key) {
			w.Fatalf("packs = %v, want %s kept", w.packs(), bad.Key)
		}
		p.wantProblem(bad.Key.String())
		putBack()
		p.converge()
		p.wantProblem("")
		w.checkAll()
	})
}

// Rows: S8, S14
func TestEachCopyOfTheRootReplacesTheOther(t *testing.T) {
	remove := func(w *world, key string) { w.must(w.bucket.Delete(w.Context(), []string{key})) }
	for name, lose := range map[string]func(w *world, root *pack.Root){
		"published copy damaged": func(w *world, root *pack.Root) { w.flip(root.Published().String(), middle) },
		"published copy missing": func(w *world, root *pack.Root) { remove(w, root.Published().String()) },
		"draft damaged":          func(w *world, root *pack.Root) { w.flip(root.Draft().String(), middle) },
		"draft missing":          func(w *world, root *pack.Root) { remove(w, root.Draft().String()) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.create("a")
				w.archive(8, a)
				p := w.start()
				p.converge()
				lose(w, w.root())
				w.must(p.Round(w.Context()))
				w.checkAll()
				w.archive(1, a)
				p.converge()
				p.wantProblem("")
				w.checkAll()
				w.wantTidy()
			})
		})
	}
}

// Rows: S8, S9
func TestTheCompactorRebuildsALostRoot(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		w.archive(8, a)
		p := w.start()
		p.converge()
		root := w.root()
		w.flip(root.Draft().String(), middle)
		w.flip(root.Published().String(), middle)
		w.archive(8, a)
		p.converge()
		p.wantProblem("")
		w.checkAll()
	})
}

func TestEarlierRootsAreDeletedOnlyIfTheNewestIsSound(t *testing.T) {
	for name, harm := range map[string]func(*world, string){
		"missing": func(w *world, key string) { w.must(w.bucket.Delete(w.Context(), []string{key})) },
		"damaged": func(w *world, key string) { w.flip(key, middle) },
	} {
		for _, draftToo := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, draft too: %t", name, draftToo), func(t *testing.T) {
				inWorld(t, func(w *world) {
					a := w.create("a")
					w.archive(8, a)
					p := w.start()
					w.must(p.Round(w.Context()))
					root := w.root()
					want := root.Published()
					harm(w, want.String())
					if draftToo {
						harm(w, root.Draft().String())
						want.Number--
					}
					time.Sleep(p.opts.Store.PackIndex().RootGrace())
					p.reclaim(w.Context())
					if _, err := p.opts.Store.PackIndex().LoadRoot(w.Context(), want); err != nil {
						w.Fatalf("reading root %s after the deletions: %v, want it sound", want, err)
					}
					w.must(w.read(w.store(w.bucket), a))
					p.converge()
					p.wantProblem("")
					w.checkAll()
				})
			})
		}
	}
}

func TestARewrittenPackThatIsLostDuringTheGraceIsWrittenAgain(t *testing.T) {
	remove := func(w *world, key pack.Key) { w.must(w.bucket.Delete(w.Context(), []string{key.String()})) }
	for name, harm := range map[string]func(*world, *pack.Root, *shard){
		"missing": func(w *world, root *pack.Root, _ *shard) { remove(w, root.Packs[0].Key) },
		"damaged": func(w *world, root *pack.Root, s *shard) { w.flip(root.Packs[0].Key.String(), inText(s.marker())) },
		"missing with its index": func(w *world, root *pack.Root, _ *shard) {
			remove(w, root.Packs[0].Key)
			remove(w, root.Parts[0].Key)
		},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart: %t", name, restart), func(t *testing.T) {
				inWorld(t, func(w *world) {
					a, purged := w.create("a"), w.create("purged")
					sources := w.archive(8, a, w.create("b"), purged)
					w.delete(purged, true)
					p := w.start()
					w.must(p.Round(w.Context()))
					harm(w, w.root(), a)
					time.Sleep(p.opts.Store.PackIndex().RootGrace())
					p.reclaim(w.Context())
					if restart {
						p = w.start()
					}
					w.must(p.Round(w.Context()))
					packs := w.root().Packs
					remove(w, packs[len(packs)-1].Key) // The second copy is lost too.
					time.Sleep(p.opts.Store.PackIndex().RootGrace() / 2)
					p.reclaim(w.Context())
					p.converge()
					w.checkAll()
					w.wantErased(purged)
					if w.exists(sources[0].Key) {
						w.Fatalf("pack %s exists, want it deleted once its records are copied again", sources[0].Key)
					}
				})
			})
		}
	}
}
