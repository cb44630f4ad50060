package wal

import (
	"bytes"
	"math/rand/v2"
	"path"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// steppedOptions make files of which an erasure can spare a part.
func steppedOptions(disk vfs.FS) Options {
	o := testOptions(disk)
	o.FileSize, o.Budget = 3*eraseStep, 8*3*eraseStep
	return o
}

// churn appends entries that are dropped at once, with a checkpoint after each so that files are reused.
func (r *rig) churn(n ShardNumber, count int, add func(ShardNumber, int)) {
	r.t.Helper()
	for range count {
		add(n, eraseStep/2)
		r.log.Drop(n, r.next[n])
		r.must(r.checkpoint())
	}
}

func (r *rig) addPlain(n ShardNumber, size int) { r.add(n, 1, size) }

func (r *rig) wantErased(disk *vfstest.Mem) {
	r.t.Helper()
	if found := filesWithSecret(r.t, disk.CrashClone(vfstest.CrashOptions{})); len(found) > 0 {
		r.t.Fatalf("after the erasure and a power cut, the secret is in %v", found)
	}
}

func TestEraseForgottenAfterRandomHistories(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			rng, disk := rand.New(rand.NewPCG(seed, 1)), vfstest.NewMem(seed)
			r := open(t, steppedOptions(disk))
			live := r.bind(0)
			for round := range 2 {
				gone := r.bind(1 + round)
				r.churn(gone, rng.IntN(12), r.addSecret)
				r.addSecret(gone, 1000) // It is copied forward.
				r.churn(live, rng.IntN(8), r.addPlain)
				r.must(r.write(gone, Record{Kind: Forget}))
				r.churn(live, rng.IntN(8), r.addPlain)
				if rng.IntN(2) == 0 {
					r = r.reopen(rng.IntN(2) == 0)
					r.churn(live, rng.IntN(4), r.addPlain)
				}
				r.add(live, 1, 1000)
				r.must(r.log.EraseForgotten(t.Context(), r.capture))
				r.wantErased(disk)
				r.must(r.readAll())
			}
		})
	}
}

func TestEraseForgottenSparesLaterFrames(t *testing.T) {
	const later = "written after the shard was forgotten."
	disk := vfstest.NewMem(1)
	r := open(t, steppedOptions(disk))
	gone, live := r.bind(1), r.bind(2)
	r.addSecret(gone, 1000)
	r.must(r.write(gone, Record{Kind: Forget}))
	r.mustWrite(live, 2*eraseStep, Record{Kind: Entry, Entry: entryAt(1, bytes.Repeat([]byte(later), (2*eraseStep+frame.Block)/len(later)))})
	r.log.Drop(live, r.next[live])
	remains := func() bool {
		b, err := vfs.ReadFile(disk, path.Join(testDir, walDir, fileName(1)), 1<<30)
		r.must(err)
		return bytes.Contains(b, []byte(later))
	}
	r.must(r.log.EraseForgotten(t.Context(), r.capture))
	if r.wantErased(disk); !remains() {
		t.Error("EraseForgotten overwrote a dead frame that follows the Forget")
	}
	if r.must(r.log.Erase(t.Context(), r.capture)); remains() {
		t.Error("Erase left a dead frame")
	}
}

// The copy is read before the Forget is appended, and is written after it.
func TestEraseForgottenCoversACopyThatFollowsTheForget(t *testing.T) {
	disk := vfstest.NewMem(1)
	r := open(t, steppedOptions(disk))
	r.must(r.makeFiles())
	gone := r.bind(1)
	r.addSecret(gone, 2*eraseStep+frame.Block)
	found, done := r.log.candidates(func() map[*logFile]bool { return map[*logFile]bool{r.log.space.current: true} })
	moves, size, err := found[0].read()
	done()
	r.must(err)
	r.must(r.write(gone, Record{Kind: Forget}))
	if ok, err := r.log.relocate([]copied{{found[0].shard, moves}}, size); !ok || err != nil {
		t.Fatalf("relocate = %t, %v, want true and nil", ok, err)
	}
	r.must(r.log.EraseForgotten(t.Context(), r.capture))
	r.wantErased(disk)
}

// The writer replaces a forgotten shard's bytes during the erasure, and has not synced them yet.
func TestEraseForgottenSyncsWhatItSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewMem(1)
		faulty := vfstest.NewFault(disk)
		o := steppedOptions(faulty)
		o.Mode = Periodic
		r := open(t, o)
		gone, live := r.bind(1), r.bind(2)
		r.addSecret(gone, eraseStep/2)
		r.must(r.write(gone, Record{Kind: Forget}))
		r.churn(live, 6, r.addPlain)
		current := func() string {
			r.log.mu.Lock()
			defer r.log.mu.Unlock()
			return r.log.space.current.name
		}
		reached, resume, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
		faulty.Hook(func(o vfstest.Op) {
			if o.Kind == vfstest.OpOpen && path.Base(o.Path) == fileName(1) {
				close(reached)
				<-resume
			}
		}, nil)
		go func() { done <- r.log.EraseForgotten(t.Context(), r.capture) }()
		<-reached
		for current() != fileName(1) {
			r.addPlain(live, eraseStep/2)
		}
		for range 4 { // All of the file's earlier content is replaced, so the erasure writes nothing.
			r.addPlain(live, eraseStep/2+4*frame.Block)
		}
		close(resume)
		r.must(<-done)
		r.wantErased(disk)
	})
}
