package wal

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/wal/vfs"
)

// Many shards fill the log together, so that no file is free before half of them are archived,
// and each needs a command for that. Checkpoints come at any time: while room is promised, and
// while files are read. None may use up the room for those commands for good.
func TestAFullLogKeepsRoomToEmptyItself(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			const shards, size = 50, 8000
			rng, o := rand.New(rand.NewPCG(seed, 0)), testOptions(vfs.NewMem(1))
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
	for _, eighths := range []int64{3, 6} {
		synctest.Test(t, func(t *testing.T) {
			o := testOptions(vfs.NewMem(1))
			o.FileSize, o.Budget = 4*tinyTails, minFiles*4*tinyTails
			r := open(t, o)
			r.must(r.makeFiles())
			for n := r.bind(1); int64(r.log.Status().End) < o.Budget-2*o.FileSize+o.FileSize/8*eighths; {
				r.add(n, 1, 32_000)
			}
			for range 3 {
				synctest.Wait()
				r.must(r.checkpoint())
				release, err := r.log.ReserveCommand(soon(t), 100)
				if err != nil {
					t.Fatalf("%d/8 used: %v", eighths, err)
				}
				release()
			}
		})
	}
}
