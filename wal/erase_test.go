package wal

import (
	"bytes"
	"context"
	"maps"
	"path"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

const secret = "a secret that must be erased."

func (r *rig) addSecret(n ShardNumber, size int) {
	r.t.Helper()
	r.mustWrite(n, size, Record{Kind: Entry, Entry: entryAt(r.next[n], bytes.Repeat([]byte(secret), size/len(secret)))})
}

func (r *rig) capture(yield func(ShardNumber, []byte) bool) {
	for _, n := range slices.Sorted(maps.Keys(r.fold.shards)) {
		if !yield(n, r.fold.shards[n].encode()) {
			return
		}
	}
}

// filesWithSecret lists the log and checkpoint files that hold the secret.
func filesWithSecret(t testing.TB, disk vfs.FS) (found []string) {
	t.Helper()
	for _, dir := range []string{walDir, checkpointDir} {
		names, err := disk.List(path.Join(testDir, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if b, err := vfs.ReadFile(disk, path.Join(testDir, dir, name), 1<<30); err == nil && bytes.Contains(b, []byte(secret)) {
				found = append(found, name)
			}
		}
	}
	return found
}

// secretLog has a forgotten shard's bytes in a checkpoint, beside live entries, in free
// files, and in the unwritten part of files that were used again.
func secretLog(t *testing.T, disk vfs.FS) (r *rig, live ShardNumber) {
	r = open(t, smallOptions(disk))
	gone, live := r.bind(1), r.bind(2)
	r.must(r.write(gone, Record{Kind: State, Data: []byte(secret)}))
	for i := range 24 {
		r.addSecret(gone, 7000)
		if i > 20 {
			r.add(live, 3, 3000) // too much to be copied forward
		} else if i%5 == 4 {
			r.log.Drop(gone, r.next[gone])
			r.must(r.checkpoint())
		}
	}
	r.must(r.write(gone, Record{Kind: Forget}))
	return r, live
}

// The bytes are gone from the disk, and a power failure at any moment of the erasure loses
// nothing of the other shard.
func TestEraseRemovesForgottenShards(t *testing.T) {
	disk := vfstest.NewMem(1)
	faulty := vfstest.NewFault(disk)
	r, live := secretLog(t, faulty)
	if found := filesWithSecret(t, disk); len(found) < 4 {
		t.Fatalf("before the erasure the secret is in %v, want at least 4 files", found)
	}
	var mu sync.Mutex
	var states []*vfstest.Mem
	faulty.Hook(func(o vfstest.Op) {
		if o.Kind.Changes() {
			mu.Lock()
			defer mu.Unlock()
			states = append(states, disk.CrashClone(vfstest.CrashOptions{}), disk.KillClone())
		}
	}, nil)
	r.must(r.log.Erase(t.Context(), r.capture))
	faulty.Hook(nil, nil)
	if found := filesWithSecret(t, disk.CrashClone(vfstest.CrashOptions{})); len(found) > 0 {
		t.Fatalf("after the erasure the secret is in %v", found)
	}
	if damage := facts(t, disk, FactDamage); len(damage) > 0 {
		t.Errorf("Inspect takes the erasure for damage: %v", damage)
	}
	listed := slices.DeleteFunc(facts(t, disk, FactFrame), func(f Fact) bool { return f.Shard != live })
	if len(listed) < len(r.fold.shards[live].Sums) {
		t.Errorf("Inspect lists %d frames of the live shard, want at least %d", len(listed), len(r.fold.shards[live].Sums))
	}
	mu.Lock()
	crashes := slices.Clone(states)
	mu.Unlock()
	for _, state := range crashes {
		o := open(t, smallOptions(state))
		r.must(same(r.fold, o.fold))
		r.must(o.readAll())
		o.log.Kill()
	}
	r.add(live, 1, 100)
	r.reopen(false)
}

// Appends, reads and checkpoints go on while files are erased and used again.
func TestEraseBesideAppends(t *testing.T) {
	r := open(t, smallOptions(vfstest.NewMem(1)))
	n := r.bind(1)
	var mu sync.Mutex // of the fold, which must match the queue when it is captured
	capture := func(yield func(ShardNumber, []byte) bool) {
		mu.Lock()
		defer mu.Unlock()
		r.capture(yield)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var erasing sync.WaitGroup
	erasing.Go(func() {
		for ctx.Err() == nil {
			if err := r.log.Erase(ctx, capture); err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
			runtime.Gosched() // On one processor, this loop and the writer would starve the appends.
		}
	})
	for range 300 {
		release, err := r.log.Reserve(soon(t), 3000)
		r.must(err)
		mu.Lock()
		r.add(n, 1, 2500)
		release()
		r.log.Drop(n, max(r.next[n], 6)-meta.LSN(5))
		err = r.readAll()
		mu.Unlock()
		r.must(err)
	}
	cancel()
	erasing.Wait()
	r.reopen(false)
}
