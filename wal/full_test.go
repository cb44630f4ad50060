package wal

import (
	"fmt"
	"math/rand/v2"
	"path"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Many shards fill the log together, so that no file is free before half of them are archived,
// and each needs a command for that. Checkpoints come at any time: while room is promised, and
// while files are read. None may use up the room for those commands for good.
func TestAFullLogKeepsRoomToEmptyItself(t *testing.T) {
	for seed := range sized[uint64](40, 3) {
		synctest.Test(t, func(t *testing.T) {
			const shards, size = 50, 8000
			rng, o := rand.New(rand.NewPCG(seed, 0)), testOptions(vfstest.NewMem(1))
			o.FileSize, o.Budget = 256<<10, 8*256<<10
			r := open(t, o)
			r.must(r.makeFiles())
			checkpoint := func() {
				synctest.Wait()
				r.must(r.checkpoint())
				synctest.Wait()
			}
			var promised []func()
			produce := func() {
				for _, release := range promised {
					r.add(r.bind(rng.IntN(shards)), 1, size)
					release()
				}
				promised = nil
			}
			for step := range 200 {
				switch n := r.bind(step % shards); rng.IntN(5) {
				case 0:
					for range rng.IntN(60) {
						if release := r.log.TryReserve(size); release != nil {
							promised = append(promised, release)
						}
					}
				case 1:
					produce()
				case 2:
					r.log.mu.Lock()
					read := r.log.pin(r.log.index.byNumber[n], 0, o.Budget)
					r.log.mu.Unlock()
					checkpoint()
					unpin(read)
				case 3:
					checkpoint()
				default:
					release, err := r.log.ReserveCommand(soon(t), 100)
					for try := 0; err != nil && try < 3; try++ {
						produce()
						checkpoint()
						release, err = r.log.ReserveCommand(soon(t), 100)
					}
					if err != nil {
						t.Fatalf("seed %d, step %d: no room for a command: %+v", seed, step, r.log.Status())
					}
					_, end := r.log.Bounds(n)
					r.add(n, 1, 100)
					release()
					r.log.Drop(n, end)
				}
			}
		})
	}
}

// The last file but one is the room for commands. However much of it they have used, a checkpoint
// leaves it only to free it.
func TestACheckpointLeavesCommandsTheirRoom(t *testing.T) {
	const size = 4 * tinyTails
	for _, c := range []struct {
		name          string
		budget, batch int64 // in files, of which the disk holds minFiles; the first one's bytes
		then          func(*rig)
	}{
		{"at the budget", minFiles, 1, func(*rig) {}},
		{"on a disk that is full far below the budget", 4 * minFiles, 1, func(*rig) {}},
		{"after a large batch", minFiles, size / 16 * 9, func(*rig) {}},
		{"after a large batch was refused", minFiles, 1, func(r *rig) {
			if r.log.TryReserve(r.log.MaxReserve()) != nil {
				r.t.Fatal("the log is not full")
			}
		}},
		{"with an entry that can't be copied", minFiles, 1, func(r *rig) {
			flip(r.t, r.opts.FS, path.Join("wal", r.log.space.current.name), 2*frame.Block)
		}},
	} {
		for _, used := range []int64{size / 32 * 11, size / 32 * 12, size / 32 * 24} {
			if used+c.batch > size {
				continue // commands never had that room
			}
			t.Run(fmt.Sprint(c.name, "/", used), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := vfstest.NewMem(1)
					o := testOptions(disk)
					o.FileSize, o.Budget = size, c.budget*size
					r := open(t, o)
					synctest.Wait()
					disk.SetCapacity(1 << 30)
					free, err := disk.Free(testDir)
					r.must(err)
					disk.SetCapacity(1<<30 - int64(free) - r.log.Status().Bytes + minFiles*size + size/2)
					if err := r.makeFiles(); c.budget > minFiles {
						isKind(t, err, meta.ErrExhausted)
					}
					n := r.bind(1)
					for r.add(n, 1, int(c.batch)); int64(r.log.Status().End) < (minFiles-2)*size+used; {
						r.add(n, 1, 32_000)
					}
					synctest.Wait()
					c.then(r)
					for range 3 {
						r.must(r.checkpoint())
						release, err := r.log.ReserveCommand(soon(t), 100)
						r.must(err)
						release()
						synctest.Wait()
					}
				})
			})
		}
	}
}

func TestTheLargestAppendGetsRoomAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfstest.NewMem(1))
		o.FileSize, o.Budget = 256<<10, 20*256<<10
		r := open(t, o)
		for n := r.bind(1); int64(r.log.Status().End) < 2*o.Budget; {
			release, err := r.log.Reserve(soon(t), r.log.MaxReserve())
			r.must(err)
			r.add(n, 1, int(r.log.MaxReserve()))
			release()
			_, end := r.log.Bounds(n)
			r.log.Drop(n, end)
			synctest.Wait()
			r.must(r.checkpoint())
		}
	})
}
