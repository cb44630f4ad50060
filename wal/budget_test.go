package wal

import (
	"context"
	"errors"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// cycle writes through the log as a broker does: it appends, and when the log is full it
// appends a command, drops the entries and writes a checkpoint.
func (r *rig) cycle(n ShardNumber, appends int) {
	r.t.Helper()
	for refused := 0; appends > 0; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		release, err := r.log.Reserve(ctx, 4000)
		cancel()
		if err == nil {
			r.add(n, 1, 3500)
			release()
			appends, refused = appends-1, 0
			continue
		}
		if refused++; refused > 3 {
			r.t.Fatalf("appends are still refused after three checkpoints: %v; status %+v", err, r.log.Status())
		}
		release, err = r.log.ReserveCommand(soon(r.t), 100)
		r.must(err)
		r.add(n, 1, 100)
		release()
		r.log.Drop(n, r.next[n])
		r.must(r.checkpoint())
	}
}

func TestBudgetAndFileSizeMayChange(t *testing.T) {
	const k = 1 << 10
	for _, c := range []struct {
		name                           string
		budget, size, toBudget, toSize int64
		entries                        int
	}{
		{"budget of one old file", 4096 * k, 256 * k, 256 * k, 32 * k, 1},
		{"budget below the live entries", 4096 * k, 256 * k, 256 * k, 32 * k, 200},
		{"lower budget, same files", 1024 * k, 32 * k, 192 * k, 32 * k, 150},
		{"larger files in a full log", 768 * k, 32 * k, 768 * k, 128 * k, 110},
		{"smaller files in a full log", 768 * k, 128 * k, 768 * k, 32 * k, 100},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(vfstest.NewMem(1))
				o.Budget, o.FileSize = c.budget, c.size
				r := open(t, o)
				n := r.bind(1)
				r.cycle(n, c.entries)
				r.opts.Budget, r.opts.FileSize = c.toBudget, c.toSize
				r = r.reopen(true).reopen(false)
				r.cycle(n, 400)
				r.log.Drop(n, r.next[n])
				r.must(r.checkpoint())
				synctest.Wait()
				if st := r.log.Status(); st.Bytes > c.toBudget {
					t.Errorf("log files take %d bytes, want at most %d", st.Bytes, c.toBudget)
				}
				r.reopen(false)
			})
		})
	}
}

// A full log leaves room for the blocks that a file system adds to each file.
func TestFullLogLeavesRoomForFileMetadata(t *testing.T) {
	for _, budget := range []int64{256 << 20, 1 << 30, 1 << 40} {
		size := Options{Budget: budget}.withDefaults().FileSize
		files := usableBudget(budget, size) / size
		if taken := files * (size + 16<<10); taken > budget || files < budget/size*15/16 {
			t.Errorf("budget %d: %d files of %d bytes take %d bytes with their metadata", budget, files, size, taken)
		}
	}
}

func TestLimitOfOpenFilesOnlyDelays(t *testing.T) {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE} {
		for _, kind := range []vfstest.OpKind{vfstest.OpCreate, vfstest.OpSyncDir} { // both open a descriptor
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewFault(vfstest.NewMem(1))
				o, postponed := testOptions(disk), make(chan error, 1000)
				o.Events.Postponed = func(err error) { postponed <- err }
				r := open(t, o)
				n := r.bind(1)
				synctest.Wait()
				disk.Fail(vfstest.Rule{Kind: kind, Count: -1, Err: errno})
				var err error
				for err == nil {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					var release func()
					if release, err = r.log.Reserve(ctx, 4000); err == nil {
						r.add(n, 1, 3500)
						release()
					}
					cancel()
				}
				var throttled *meta.Throttled
				if st := r.log.Status(); !errors.As(err, &throttled) || st.Limit != st.Budget || len(postponed) == 0 {
					t.Fatalf("%v on %s: error %v, status %+v, %d events; want a throttled producer and the whole budget", errno, kind, err, st, len(postponed))
				}
				isKind(t, r.checkpoint(), errno)
				r.must(r.readAll())
				time.AfterFunc(time.Second, disk.Heal)
				release, err := r.log.Reserve(soon(t), 4000)
				r.must(err)
				r.add(n, 1, 3500)
				release()
				r.must(r.checkpoint())
				r.reopen(false)
			})
		}
	}
}

// A checkpoint moves into the last file and must free the one before. An older file whose
// corrupt entry cannot be moved must not use up the room for that copy.
func TestCorruptFileDoesNotTakeTheRoomForCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		disk := vfstest.NewMem(1)
		o := testOptions(disk)
		o.FileSize, o.Budget = size, minFiles*size
		r := open(t, o)
		r.must(r.makeFiles())
		corrupt, dropped, live := r.bind(1), r.bind(2), r.bind(3)
		fill := func(n ShardNumber, until int64) {
			for int64(r.log.Status().End) < until {
				r.add(n, 1, 32_000)
			}
		}
		fill(corrupt, size*14/32)
		fill(dropped, size)
		fill(live, 4*size+size*15/32)
		synctest.Wait()
		xorByte(t, disk, path.Join(walDir, r.log.index.files[0].name), 2*frame.Block)
		r.log.Drop(dropped, r.next[dropped])
		for range 3 {
			r.must(r.checkpoint())
			synctest.Wait()
			release, err := r.log.ReserveCommand(soon(t), 100)
			r.must(err)
			release()
		}
	})
}
