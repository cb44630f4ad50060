package repack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// busy is a world whose next round indexes, stores a cut, joins, drops trimmed records and purges.
type busy struct {
	*world
	plain, trimmed, abandoned, purged *shard
	pinned                            shard // trimmed, as a snapshot has it
}

func newBusy(w *world) *busy {
	b := &busy{world: w, plain: w.create("plain"), trimmed: w.create("trimmed"), abandoned: w.create("abandoned"), purged: w.create("purged")}
	w.archive(2, w.shards...)
	w.must(w.start().cycle(w.Context()))
	w.snapshot(b.trimmed, b.purged)
	b.pinned = *b.trimmed
	w.archive(1, w.shards...)
	b.trimmed.start = b.trimmed.next
	old := w.abandon(b.abandoned)
	old.start = old.next
	w.archive(1, b.plain, b.trimmed, old, b.purged)
	w.delete(b.purged, true)
	return b
}

func (b *busy) checkAll() {
	b.Helper()
	b.check(b.plain, b.trimmed, b.abandoned, &b.pinned)
}

func (b *busy) wantFinished() {
	b.Helper()
	b.checkAll()
	b.wantTidy()
	b.wantErased(b.purged)
}

// atEachRequest runs a test for each request of a cycle in a busy world. The test reports whether
// the cycle had a request of that number.
func atEachRequest(t *testing.T, test func(b *busy, n int64) (reached bool)) {
	n := int64(0)
	for reached := true; reached && !t.Failed(); {
		n++
		if testing.Short() && n%4 != 1 {
			continue
		}
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			reached = false
			inWorld(t, func(w *world) { reached = test(newBusy(w), n) })
		})
	}
	if n < 30 && !t.Failed() && n > 1 {
		t.Errorf("a cycle had only %d requests, so it did not do the work that the test is about", n)
	}
}

// Rows: S7, S8, S11, S12. The bucket alone has every record after a crash at any point.
func TestACrashBeforeEachRequest(t *testing.T) {
	atEachRequest(t, func(b *busy, n int64) bool {
		p := b.start()
		ctx, crash := context.WithCancel(b.Context())
		defer crash()
		p.at(n, crash)
		err := p.cycle(ctx)
		reached := ctx.Err() != nil
		if !reached {
			b.must(err)
		}
		b.checkAll()
		b.start().converge()
		b.wantFinished()
		return reached
	})
}

// Rows: S7, S8, S9, S12. Another broker compacts while this one is paused for longer than the grace.
func TestAPausedCompactorResumesAtEachRequest(t *testing.T) {
	atEachRequest(t, func(b *busy, n int64) bool {
		p, resume := b.start(), make(chan struct{})
		var paused atomic.Bool
		p.at(n, func() {
			paused.Store(true)
			<-resume
		})
		var running sync.WaitGroup
		running.Go(func() { _ = p.cycle(b.Context()) })
		defer running.Wait()
		wake := sync.OnceFunc(func() { close(resume) })
		defer wake()
		time.Sleep(2 * p.opts.Store.PackIndex().RootGrace())
		successor := b.start()
		for range 2 {
			b.archive(1, b.plain)
			b.must(successor.cycle(b.Context()))
		}
		wake()
		running.Wait()
		b.checkAll()
		p.wantProblem("")
		successor.converge()
		b.wantFinished()
		return paused.Load()
	})
}

// Rows: S7
func TestACommitWithAnUnknownOutcome(t *testing.T) {
	for name, mishap := range map[string]memkv.Fault{"applied": memkv.LoseAnswer, "lost": memkv.LoseRequest, "applied late": memkv.LandLate} {
		for _, landFirst := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", landFirst), func(t *testing.T) {
				inWorld(t, func(w *world) {
					b, p := newBusy(w), w.start()
					before := w.keys(pack.Folder)
					w.kv.Inject(mishap)
					if err := p.cycle(w.Context()); !errors.Is(err, meta.ErrUnknown) {
						w.Fatalf("error = %v, want an unknown outcome", err)
					}
					if got := w.keys(pack.Folder); slices.ContainsFunc(before, func(key string) bool { return !slices.Contains(got, key) }) {
						w.Fatalf("objects = %v, want all of %v", got, before)
					}
					b.checkAll()
					// The late commit lands either while the next round runs, or after it.
					p.faults.Watch(func(c fault.Call) {
						if landFirst && c.Op == fault.Put {
							w.kv.Land()
						}
					})
					if err := p.cycle(w.Context()); err != nil && !errors.Is(err, meta.ErrConflict) {
						w.Fatal(err)
					}
					w.kv.Land()
					b.checkAll()
					p.converge()
					b.wantFinished()
				})
			})
		}
	}
}

// Rows: S11. The round has decided to drop the mark when the snapshot or the cut names it.
func TestASnapshotOrAnAbandonDuringARewriteVoidsTheRound(t *testing.T) {
	for name, keep := range map[string]func(*world, *shard){
		"snapshot": func(w *world, s *shard) { w.snapshot(s) },
		"abandon":  func(w *world, s *shard) { w.abandon(s) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.create("a")
				w.archive(4, a)
				named := *a
				a.start = a.next
				w.archive(8, a)
				p := w.start()
				hold := p.faults.Hold(fault.Fault{Op: fault.Put, Key: "/rewritten/"})
				defer hold.Release()
				ended := make(chan error, 1)
				go func() { ended <- p.cycle(w.Context()) }()
				<-hold.Arrived()
				keep(w, &named)
				hold.Release()
				if err := <-ended; !errors.Is(err, meta.ErrConflict) {
					w.Fatalf("error of the round = %v, want a conflict", err)
				}
				p.converge()
				w.check(&named)
				w.wantTidy()
			})
		})
	}
}

// Rows: S7, S8
func TestAnOldCatalogStopsTheCompactor(t *testing.T) {
	for _, c := range []struct {
		name           string
		before, behind int  // how many roots were committed before the backup, and after it
		deleted        bool // their deletes have run
	}{
		{"without a root", 0, 2, true},
		{"one root behind, before its deletes", 1, 1, false},
		{"one root behind", 1, 1, true},
		{"three roots behind", 1, 3, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.create("a")
				w.must(w.leader.PackIndex().Prepare(w.Context()))
				p := w.start()
				rounds := func(n int) {
					for range n {
						w.archive(8, a)
						if c.deleted {
							w.must(p.cycle(w.Context()))
						} else {
							w.must(p.Round(w.Context()))
						}
					}
				}
				rounds(c.before)
				old := w.kv.Backup()
				rounds(c.behind)
				current := w.kv.Backup()
				w.kv.Rewind(old)
				w.archive(8, a)
				objects := w.keys("")
				for _, p := range []*process{p, w.start()} {
					if err := p.cycle(w.Context()); !errors.As(err, new(haltError)) {
						w.Fatalf("error = %v, want the compactor to stop", err)
					}
					p.wantProblem("the catalog is older than the bucket")
				}
				if got := w.keys(""); !slices.Equal(got, objects) {
					w.Errorf("objects = %v, want them unchanged: %v", got, objects)
				}
				w.checkAll()
				w.kv.Rewind(current) // as the alarm advises
				p.converge()
				p.wantProblem("")
				w.checkAll()
				w.wantTidy()
			})
		})
	}
}
