package wal

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestWhenFilesOfALargeTailAreCopied(t *testing.T) {
	const size = 256 << 10
	fillTo := func(r *rig, files int64) {
		for n := r.bind(2); r.log.Status().Used < files*size; {
			r.must(r.put(soon(r.t), n, size/16))
		}
	}
	for _, c := range []struct {
		name  string
		files int64
		used  int64 // files
		then  func(*rig)
	}{
		{"three quarters are used", 16, 11, func(r *rig) { fillTo(r, 12) }},
		{"a minute has passed", 16, 9, func(*rig) { time.Sleep(largeTailWait) }},
		{"a log of few files is full", 6, 3, func(r *rig) {
			ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
			defer cancel()
			for n := r.bind(2); r.put(ctx, n, size/16) == nil; {
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(vfstest.NewMem(1))
				o.FileSize, o.Budget = size, c.files*size
				r := open(t, o)
				large, other := r.bind(1), r.bind(2)
				r.add(large, 1, 1000)
				fillTo(r, c.used)
				r.log.Drop(other, r.next[other])
				r.log.mu.Lock()
				r.log.index.byNumber[large].live += largeTail // This saves writing that much.
				r.log.mu.Unlock()
				copies := func() bool {
					time.Sleep(time.Second) // New files are ready then.
					found, done := r.log.movable()
					defer done()
					return len(found) > 0 && found[0].shard.number == large
				}
				if copies() {
					t.Errorf("the tail is copied at once: %+v", r.log.Status())
				}
				if c.then(r); !copies() {
					t.Errorf("the tail is still not copied: %+v", r.log.Status())
				}
			})
		})
	}
}
