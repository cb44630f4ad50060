package wal

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

var whole = flag.Bool("whole", false, "sweep every byte of every write, and explore deeper: minutes instead of seconds")

// moment is one at which the machine may stop: just ahead of an operation and, if
// that is a write, after each of its bytes.
type moment struct {
	op       vfstest.Op
	disk     *vfstest.Mem // as a kill would leave it
	h        *history
	promised map[ShardNumber]int // acknowledged by then
	most     map[ShardNumber]int // on their way by then
}

// crasher takes a directory through its lives, stops the machine at every moment and
// opens what is left. What a start finds depends on the disk alone, so a disk with
// the same bytes as one that was opened is not opened again.
type crasher struct {
	t     *testing.T
	twins Twins
	found map[uint64]*fold // by the sum of a disk: what a start finds
	folds map[string]*fold // each of them once

	moments, disks, different int

	mu      sync.Mutex // guards what the hook uses
	h       *history
	all     []moment
	written map[string]bool // log files of which more than the header was written
	syncing map[string]int  // files, and how many syncs of each are under way
	ahead   int             // groups written while the one before was synced
}

func newCrasher(t *testing.T, twins Twins) *crasher {
	return &crasher{t: t, twins: twins, found: map[uint64]*fold{}, folds: map[string]*fold{}, h: newHistory(), written: map[string]bool{}, syncing: map[string]int{}}
}

// opts leave room for the fewest files that a log can have.
func (c *crasher) opts(fsys vfs.FS) Options {
	o := testOptions(fsys)
	o.Budget, o.Twins = minFiles*fileSize, c.twins
	return o
}

func (c *crasher) String() string {
	return fmt.Sprintf("%d crash points that leave %d disks, %d of them different", c.moments, c.disks, c.different)
}

// sweep reports the first thing that is wrong.
func (c *crasher) sweep() error {
	disk := vfstest.NewMem(1)
	for i, live := range lives {
		if err := c.live(disk, live); err != nil {
			return fmt.Errorf("life %d: %w", i+1, err)
		}
		for j := range c.all {
			if err := c.stop(&c.all[j]); err != nil {
				return fmt.Errorf("life %d, %w", i+1, err)
			}
		}
		disk = c.all[len(c.all)-1].disk
		if i == 0 {
			var err error
			if disk, err = c.tear(); err != nil {
				return err
			}
		}
		c.all = nil
	}
	return nil
}

// live runs one life and keeps its moments.
func (c *crasher) live(disk *vfstest.Mem, act func(*actor)) (err error) {
	fault := vfstest.NewFault(disk)
	fault.Hook(func(op vfstest.Op) {
		if op.Kind.Changes() {
			c.note(disk, op)
		}
	}, func(op vfstest.Op, _ error) {
		if op.Kind == vfstest.OpSync {
			c.long(op)
		}
	})
	synctest.Test(c.t, func(t *testing.T) {
		r, e := tryOpen(t, c.opts(fault))
		if err = e; err != nil {
			return
		}
		if err = c.h.check(r.fold, c.h.promised(), c.h.most()); err != nil {
			return
		}
		a := &actor{rig: r, h: c.h.after(r.fold)}
		c.mu.Lock()
		c.h = a.h
		c.mu.Unlock()
		act(a)
		err = a.err
		fault.Hook(nil, nil)
		r.log.Kill()
	})
	c.all = append(c.all, moment{disk: disk.KillClone(), h: c.h, promised: c.h.promised(), most: c.h.most()})
	return err
}

// long makes a sync return late. It says nothing of what is written before it does.
func (c *crasher) long(op vfstest.Op) {
	time.Sleep(1)
	c.mu.Lock()
	c.syncing[op.Path]--
	c.mu.Unlock()
}

// note keeps the moment ahead of an operation.
func (c *crasher) note(disk *vfstest.Mem, op vfstest.Op) {
	if c.beside(op) {
		time.Sleep(time.Microsecond) // until everybody else rests, so that each run is the same
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if op.Kind == vfstest.OpSync {
		c.syncing[op.Path]++
	} else if op.Kind == vfstest.OpWrite && c.syncing[op.Path] > 0 {
		c.ahead++
	}
	op.Data = bytes.Clone(op.Data)
	// Acknowledged is read first: what is acknowledged in between is on disk later.
	promised := c.h.promised()
	c.all = append(c.all, moment{op, disk.KillClone(), c.h, promised, c.h.most()})
}

// beside says that an operation is of a log file that is made or prepared, which
// happens beside the writer.
func (c *crasher) beside(op vfstest.Op) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if op.Kind == vfstest.OpWrite {
		c.written[op.Path] = op.Off >= frame.Block
	}
	return strings.HasPrefix(op.Path, "data/wal") && !c.written[op.Path]
}

// stop stops the machine at a moment, in every way.
func (c *crasher) stop(m *moment) error {
	c.moments++
	if testing.Short() && c.twins == (Twins{}) && c.moments%7 != 0 {
		return nil
	}
	if err := c.cut(m); err != nil {
		return fmt.Errorf("crash before %s of %s (operation %d): %w", m.op.Kind, m.op.Path, m.op.N, err)
	}
	return nil
}

func (c *crasher) cut(m *moment) error {
	ways := []vfstest.CrashOptions{{}, {Data: vfstest.KeepAll, Names: vfstest.KeepAll}, {Data: vfstest.KeepAll}, {Names: vfstest.KeepAll}}
	_, names := m.disk.Unsynced()
	for i := int64(1); i < names; i++ {
		ways = append(ways, vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepPrefix, Prefix: i})
	}
	for i, by := range []vfstest.Keep{vfstest.KeepLast, vfstest.KeepSectors, vfstest.KeepSectors, vfstest.KeepBytes, vfstest.KeepBytes} {
		ways = append(ways, vfstest.CrashOptions{Data: by, Names: by, Seed: uint64(c.moments*8 + i)})
	}
	least := m.disk.CrashClone(ways[0]).Sum()
	for i, way := range ways {
		disk := m.disk.CrashClone(way)
		err := c.try(m, disk.CrashClone(vfstest.CrashOptions{}))
		// Within the write: with nothing of what else was not synced, and with all.
		if err == nil && (i == 0 || i == 1 && disk.Sum() != least) {
			err = c.torn(m, disk)
		}
		if err != nil {
			return fmt.Errorf("the power fails, keeping %+v: %w", way, err)
		}
	}
	// A kill leaves the page cache, of which the next power cut may take a part.
	if err := c.tryKilled(m); err != nil {
		return fmt.Errorf("killed: %w", err)
	}
	return nil
}

// torn stops the machine within a write, which begins on a disk.
func (c *crasher) torn(m *moment, disk *vfstest.Mem) error {
	if m.op.Kind != vfstest.OpWrite {
		return nil
	}
	f, err := disk.Open(m.op.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the file goes with its name
	} else if err != nil {
		return err
	}
	cuts := changes(f, m.op)
	step := 1
	if !*whole {
		step = max(1, len(cuts)/shortCuts)
	}
	written := 0
	for i := 0; i < len(cuts); i += step {
		cut := cuts[i]
		_, err := f.WriteAt(m.op.Data[written:cut], m.op.Off+int64(written))
		if err = errors.Join(err, f.Sync()); err != nil {
			return err
		}
		written = cut
		if err := c.try(m, disk.CrashClone(vfstest.CrashOptions{})); err != nil {
			return fmt.Errorf("torn after byte %d of %d: %w", cut, len(m.op.Data), err)
		}
	}
	return nil
}

// shortCuts is about how many places a write is torn at where not all are tried.
const shortCuts = 20

// changes lists after how many bytes of a write the disk differs from before.
func changes(f vfs.File, op vfstest.Op) (cuts []int) {
	old := make([]byte, len(op.Data))
	n, _ := f.ReadAt(old, op.Off) // what is missing is new
	for i, b := range op.Data {
		if i >= n || old[i] != b {
			cuts = append(cuts, i+1)
		}
	}
	return cuts
}

// try opens what a crash left, and checks that nothing acknowledged is missing and
// nothing unwritten there.
func (c *crasher) try(m *moment, disk *vfstest.Mem) error {
	c.disks++
	found, err := c.start(disk, disk.Sum(), true)
	if err != nil {
		return err
	}
	return m.h.check(found, m.promised, m.most)
}

func (c *crasher) tryKilled(m *moment) error {
	c.disks++
	disk := m.disk.KillClone()
	found, err := c.start(disk, disk.Sum()^disk.CrashClone(vfstest.CrashOptions{}).Sum()<<1, true)
	if err != nil {
		return err
	}
	return m.h.check(found, m.promised, m.most)
}

// start is what a start on a disk finds. What counts is the one after it, so the
// first writes an entry, and the power fails again.
func (c *crasher) start(disk *vfstest.Mem, sum uint64, first bool) (*fold, error) {
	if first {
		sum ^= 1
	}
	if f := c.found[sum]; f != nil {
		return f, nil
	}
	if first {
		c.different++
	}
	opts := c.opts(disk)
	r, err := openLog(c.t, opts)
	if err != nil {
		return nil, err
	}
	defer r.log.Kill()
	if err := r.readAll(); err != nil {
		return nil, err
	}
	f := c.once(r.fold)
	if first {
		n := r.bind(7)
		if err := r.write(n, r.entries(n, 1, 100)...); err != nil {
			return nil, err
		}
		r.log.Kill()
		cut := disk.CrashClone(vfstest.CrashOptions{})
		again, err := c.start(cut, cut.Sum(), false)
		if err == nil {
			err = same(r.fold, again)
		}
		if err != nil {
			return nil, fmt.Errorf("the start after it: %w", err)
		}
	}
	c.found[sum] = f
	return f, nil
}

// once keeps one of all folds that are the same.
func (c *crasher) once(f *fold) *fold {
	key := f.key()
	if c.folds[key] == nil {
		c.folds[key] = f.clone()
	}
	return c.folds[key]
}

// tear is what is left when the power fails in the middle of a life's last write.
func (c *crasher) tear() (*vfstest.Mem, error) {
	for _, m := range slices.Backward(c.all) {
		if m.op.Kind != vfstest.OpWrite || !c.written[m.op.Path] {
			continue
		}
		c.h.acked = m.promised
		disk := m.disk.CrashClone(vfstest.CrashOptions{})
		f, err := disk.Open(m.op.Path)
		if err == nil {
			_, err = f.WriteAt(m.op.Data[:len(m.op.Data)/2], m.op.Off)
		}
		return disk, err
	}
	return nil, errors.New("nothing was written")
}

// Scenarios: B01, B02, B05, B10, B11.
func TestW2_ACrashAtEveryStepAndByte(t *testing.T) {
	c := newCrasher(t, Twins{})
	if err := c.sweep(); err != nil {
		t.Error(err)
	}
	t.Logf("%s; %d groups were written ahead of the sync before", c, c.ahead)
	if c.ahead < 3 {
		t.Error("too few groups were written ahead")
	}
	floor := sized(3000, 300)
	if *whole {
		floor = 400_000
	}
	if c.different < floor {
		t.Errorf("fewer than %d disks: the sweep has holes", floor)
	}
}

// Rows: W2, E10. Two logs that are wrong on purpose. The control is the sweep above.
func TestW2_TwinsAreCaught(t *testing.T) {
	for name, twins := range map[string]Twins{"no directory sync": {NoDirSync: true}, "acknowledge before sync": {AckBeforeSync: true}} {
		c := newCrasher(t, twins)
		err := c.sweep()
		if err == nil {
			t.Errorf("%s: not caught", name)
		}
		t.Logf("%s: caught after %s: %v", name, c, err)
	}
}

// Rows: E10. A process is killed between a file's creation and the sync of its name;
// the next one finds the file and uses it; then the power fails.
func TestE10_NamesThatAKilledProcessLeftAreMadeDurable(t *testing.T) {
	for at, reached := 1, true; reached; at++ {
		mem := vfstest.NewMem(1)
		fault := vfstest.NewFault(mem)
		var mu sync.Mutex
		var killed *vfstest.Mem
		seen := 0
		fault.Hook(func(op vfstest.Op) {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind == vfstest.OpSyncDir && op.Path == "data/wal" {
				if seen++; seen == at {
					killed = mem.KillClone()
				}
			}
		}, nil)
		opts := testOptions(fault)
		opts.Budget = 6 * fileSize
		r := open(t, opts)
		for n := r.bind(1); r.log.Status().Files < 6; {
			r.must(r.put(soon(t), n, 1000))
		}
		r.log.Kill()
		mu.Lock()
		if reached = killed != nil; !reached {
			killed = mem
		}
		mu.Unlock()
		opts.FS = killed
		r = open(t, opts)
		for n := r.bind(1); r.log.Status().Used < opts.Budget; {
			r.add(n, 1, 3000) // into the last file
		}
		opts.FS = killed.CrashClone(vfstest.CrashOptions{})
		r.log.Kill()
		o, err := tryOpen(t, opts)
		if err == nil {
			err = errors.Join(same(r.fold, o.fold), o.readAll())
			o.log.Kill()
		}
		if err != nil {
			t.Fatalf("killed ahead of sync %d of the names: %v", at, err)
		}
	}
}
