package wal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// damageFold is a fold that keeps damaged shards and notes which entries they lack.
type damageFold struct {
	*fold
	lost map[ShardNumber][]meta.LSN
}

func (f *damageFold) Unreadable(n ShardNumber, d *Damage) error {
	f.lost[n] = append(f.lost[n], d.First)
	return nil
}

func (f *damageFold) Skipped(n ShardNumber, d *Damage) error { return f.Unreadable(n, d) }

func openDamaged(t *testing.T, o Options) (*Log, *damageFold, error) {
	f := &damageFold{newFold(), map[ShardNumber][]meta.LSN{}}
	o.Replay = f
	l, err := Open(context.Background(), o)
	if err == nil {
		t.Cleanup(l.Kill)
	}
	return l, f, err
}

// xorByte flips a bit of a file in the data directory, durably.
func xorByte(t *testing.T, disk vfs.FS, name string, at int64) {
	t.Helper()
	f, err := disk.Open(path.Join(testDir, name))
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	_, err = f.ReadAt(b, at)
	b[0] ^= 4
	_, written := f.WriteAt(b, at)
	if err := errors.Join(err, written, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// killedLog leaves a log of two shards in three files, with a checkpoint in the first, whose
// last group is vouched for.
func killedLog(t *testing.T) (*vfstest.Mem, *rig) {
	disk := vfstest.NewMem(1)
	r := open(t, smallOptions(disk))
	a, b := r.bind(1), r.bind(2)
	for i := range 7 {
		r.add(a, 3, 200)
		r.must(r.write(b, append(r.entries(b, 1, 200), Record{Kind: State, Data: []byte{byte(i)}})...))
		if i == 0 {
			r.must(r.checkpoint())
		}
	}
	time.Sleep(time.Second)
	r.log.Kill()
	return disk, r
}

// readable returns the checksums of a shard's entries from LSN 1 on, 0 for an unreadable one.
func readable(l *Log, n ShardNumber) (sums []uint32) {
	_, end := l.Bounds(n)
	for lsn := meta.LSN(1); lsn < end; lsn++ {
		sums = append(sums, 0)
		if got, err := l.Read(n, lsn, 1); err == nil {
			sums[lsn-1] = sumOf(&got[0])
		}
	}
	return sums
}

// One bit is flipped in each field of each group and frame. The log either opens under its
// storage id and names every entry that it lost, or is refused and opens after a salvage
// under a new id with a prefix of what was written.
func TestCorruptionAnywhereIsReportedOrSalvaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin, r := killedLog(t)
		type place struct {
			file string
			at   int64
			kept bool // the log must open without a salvage
		}
		var places []place
		for _, f := range facts(t, origin, FactGroup) {
			for _, field := range []int64{0, 8, 16, 24, 32, 40} {
				places = append(places, place{f.File, f.Offset + field, field != 32})
			}
		}
		for _, f := range facts(t, origin, FactFrame) {
			for _, field := range []int64{0, 4, 8, 16} {
				places = append(places, place{f.File, f.Offset + field, false})
			}
			places = append(places, place{f.File, f.Offset + f.Bytes - 1, f.Bytes > frame.HeaderSize+entry.HeaderSize+100})
		}
		for _, f := range facts(t, origin, FactFile) {
			places = append(places, place{f.File, 20, true}) // the header has a second copy
		}
		for _, name := range []string{facts(t, origin, FactCheckpoint)[0].File, "superblock.a", "superblock.b", storageIDFile} {
			places = append(places, place{name, 30, false})
		}
		salvaged := 0
		for _, p := range places {
			disk := origin.KillClone()
			xorByte(t, disk, p.file, p.at)
			o := smallOptions(disk)
			o.Rand = nil
			l, got, err := openDamaged(t, o)
			refused := err != nil
			if refused {
				if p.kept || !errors.Is(err, meta.ErrCorrupt) {
					t.Fatalf("%+v: open: %v", p, err)
				}
				if done, err := Salvage(disk, testDir, false); err != nil || done.Cause == nil {
					t.Fatalf("%+v: salvage = %+v, %v", p, done, err)
				}
				if l, got, err = openDamaged(t, o); err != nil {
					t.Fatalf("%+v: open after the salvage: %v", p, err)
				}
				salvaged++
			}
			if id := l.Identity(); id.Kept == refused || refused && id.Predecessor != r.log.Identity().Storage {
				t.Fatalf("%+v: identity = %+v, want a new storage id exactly after a salvage", p, id)
			}
			whole := !refused || path.Dir(p.file) == "."
			for n, want := range r.fold.shards {
				sums := readable(l, n)
				for _, lsn := range got.lost[n] {
					sums[lsn-1] = want.Sums[lsn-1]
				}
				if !slices.Equal(sums, want.Sums[:len(sums)]) || whole && (len(sums) != len(want.Sums) || !bytes.Equal(got.shards[n].State, want.State)) {
					t.Fatalf("%+v: shard %d has entries %x, reported lost %v; want %x", p, n, sums, got.lost[n], want.Sums)
				}
			}
			l.Kill()
		}
		if salvaged == 0 || salvaged == len(places) {
			t.Fatalf("%d of %d directories needed a salvage, want some of each kind", salvaged, len(places))
		}
	})
}

// Wherever the power fails during a salvage, the directory never opens under its old id, and
// another salvage completes the work.
func TestInterruptedSalvage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin, _ := killedLog(t)
		frames, files := facts(t, origin, FactFrame), facts(t, origin, FactGroup)
		middle, last := frames[len(frames)/2], files[len(files)-1]
		for name, hurt := range map[string]func(disk vfs.FS){
			"frame header": func(disk vfs.FS) { xorByte(t, disk, middle.File, middle.Offset+8) },
			"checkpoint":   func(disk vfs.FS) { xorByte(t, disk, facts(t, origin, FactCheckpoint)[0].File, 30) },
			"superblocks":  func(disk vfs.FS) { xorByte(t, disk, "superblock.a", 30); xorByte(t, disk, "superblock.b", 30) },
			"file headers": func(disk vfs.FS) { xorByte(t, disk, last.File, 20); xorByte(t, disk, last.File, frame.FileCopy+20) },
		} {
			disk := origin.KillClone()
			hurt(disk)
			faulty := vfstest.NewFault(disk)
			var states []*vfstest.Mem
			faulty.Hook(func(o vfstest.Op) {
				if o.Kind.Changes() {
					states = append(states, disk.CrashClone(vfstest.CrashOptions{}), disk.KillClone())
				}
			}, nil)
			if plan, err := Salvage(faulty, testDir, true); err != nil || plan.Cause == nil || len(states) > 0 {
				t.Fatalf("%s: dry run = %+v, %v, with %d changes", name, plan, err, len(states))
			}
			if _, err := Salvage(faulty, testDir, false); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			for i, state := range append(states, disk) {
				l, _, err := openDamaged(t, smallOptions(state))
				if err != nil {
					if _, err = Salvage(state, testDir, false); err == nil {
						l, _, err = openDamaged(t, smallOptions(state))
					}
				}
				if err != nil || l.Identity().Kept {
					t.Fatalf("%s, crash %d: error %v, want the log open under a new storage id", name, i, err)
				}
				l.Kill()
			}
		}
	})
}

func TestSalvageLeavesHealthyAndUnmountedDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, _ := killedLog(t)
		if done, err := Salvage(disk, testDir, false); err != nil || done.Cause != nil {
			t.Fatalf("salvage of a healthy directory = %+v, %v", done, err)
		}
		r := open(t, smallOptions(disk))
		if _, err := Salvage(disk, testDir, false); !r.log.Identity().Kept || !errors.Is(err, meta.ErrUnavailable) {
			t.Fatalf("identity %+v, salvage of a directory in use: %v", r.log.Identity(), err)
		}
		r.log.Kill()
		r.must(disk.Remove(path.Join(testDir, facts(t, disk, FactCheckpoint)[0].File)))
		if plan, err := Salvage(disk, testDir, true); err != nil || !plan.Unmounted {
			t.Fatalf("plan for an empty folder of checkpoints = %+v, %v, want it taken for unmounted", plan, err)
		}
		for _, f := range facts(t, disk, FactFile) {
			r.must(disk.Remove(path.Join(testDir, f.File)))
		}
		_, err := Salvage(disk, testDir, false)
		isKind(t, err, meta.ErrInvalid)
	})
}

// The entries beside a corrupt one stay readable, and the corruption ends with its entry.
func TestReadsAroundACorruptEntry(t *testing.T) {
	for _, field := range []int64{0, 8, 100} { // length, shard, payload
		t.Run(fmt.Sprint("byte ", field), func(t *testing.T) {
			disk := vfstest.NewMem(1)
			r := open(t, testOptions(disk))
			n := r.bind(1)
			r.add(n, 5, 200)
			third := facts(t, disk, FactFrame)[3] // after the bind record
			xorByte(t, disk, third.File, third.Offset+field)
			if d, err := r.log.Verify(t.Context(), n); err != nil || d == nil || d.First != 3 || d.Next != 4 {
				t.Fatalf("Verify = %+v, %v, want damage of LSN 3 alone", d, err)
			}
			want := slices.Clone(r.fold.shards[n].Sums)
			want[2] = 0
			if got := readable(r.log, n); !slices.Equal(got, want) {
				t.Fatalf("entries = %x, want %x", got, want)
			}
			if lsn, found, err := r.log.FindOffset(n, 35); lsn != 4 || !found || err != nil {
				t.Fatalf("FindOffset after the damage = %d, %v, %v, want LSN 4", lsn, found, err)
			}
			_, _, err := r.log.FindOffset(n, 25)
			isKind(t, err, meta.ErrCorrupt)
			r.log.Drop(n, 4)
			if d, err := r.log.Verify(t.Context(), n); d != nil || err != nil {
				t.Fatalf("Verify after the entry was dropped = %+v, %v", d, err)
			}
		})
	}
}

func TestReadErrorIsDamage(t *testing.T) {
	disk := vfstest.NewFault(vfstest.NewMem(1))
	r := open(t, testOptions(disk))
	n := r.bind(1)
	r.add(n, 2, 200)
	disk.Fail(vfstest.Rule{Kind: vfstest.OpRead, Count: -1})
	if d, err := r.log.Verify(t.Context(), n); err != nil || d == nil || !errors.Is(d, syscall.EIO) {
		t.Fatalf("Verify = %+v, %v, want damage by EIO", d, err)
	}
}

// logVolume is a disk whose wal folder is a mount of its own.
type logVolume struct {
	vfs.FS
	mount string
}

func (v logVolume) Mount(name string) (string, error) {
	if path.Base(name) == walDir {
		return v.mount, nil
	}
	return v.FS.Mount(name)
}

func TestRemountedLogVolumeLosesTheStorageID(t *testing.T) {
	for _, after := range []string{"first", "second"} {
		disk := vfstest.NewMem(1)
		o := testOptions(logVolume{disk, "first"})
		o.Mode = Periodic
		open(t, o).log.Kill()
		o.FS = logVolume{disk, after}
		if id := open(t, o).log.Identity(); id.Kept != (after == "first") {
			t.Errorf("mount %q after the kill: storage id kept = %v (%s)", after, id.Kept, id.Why)
		}
	}
}
