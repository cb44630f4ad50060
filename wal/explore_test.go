package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// explorer drives one log through a script of steps and compares it, after each and
// after a crash, with the fold of what was acknowledged.
type explorer struct {
	*rig
	mem    *vfstest.Mem
	copies []copied // read, not yet placed
	size   int64
	floor  meta.LSN // of shard 1: nothing from here on was given up
}

// newExplorer begins with all files made, so that there is room for a copy at once.
func newExplorer(t *testing.T, opts func(vfs.FS) Options) *explorer {
	mem := vfstest.NewMem(1)
	e := &explorer{rig: open(t, opts(mem)), mem: mem, floor: 1}
	e.must(e.makeFiles())
	return e
}

// steps are what the explorer can do. A copy forward is two of them, so that
// anything can come between.
var steps = map[byte]func(*explorer) error{
	'a': (*explorer).append,
	't': (*explorer).truncate,
	'd': (*explorer).drop,
	'f': (*explorer).forget,
	'r': (*explorer).readCopies,
	'p': (*explorer).placeCopies,
	'k': func(e *explorer) error { return e.checkpoint() },
	'x': (*explorer).recycle,
	'c': (*explorer).crash,
}

func (e *explorer) append() error {
	n := e.bind(1)
	return e.write(n, e.entries(n, 1, 400)...)
}

func (e *explorer) truncate() error {
	n := e.bind(1)
	if e.next[n] < 2 {
		return nil
	}
	return e.write(n, Record{Kind: Truncate, LSN: e.next[n] - 2})
}

func (e *explorer) drop() error {
	n := e.bind(1)
	if _, end := e.log.Bounds(n); end > 1 {
		e.log.Drop(n, end-1)
		e.floor = max(e.floor, end-1)
	}
	return nil
}

// forget deletes the stream; the next append is to a new one of the same identity.
func (e *explorer) forget() error {
	e.floor = 1
	return e.write(e.bind(1), Record{Kind: Forget})
}

// recycle goes on until the file that is written to now is written to again, in its
// next life.
func (e *explorer) recycle() error {
	return e.round(func(n ShardNumber) error {
		release, err := e.log.Reserve(soon(e.t), 12000)
		if err == nil {
			err = e.write(n, e.sparse(n, 1, 12000)...)
			release()
			synctest.Wait() // until the file after this one is ready
		}
		return err
	}, e.checkpoint)
}

// readCopies reads everything alive of shard 1, as copyForward would.
func (e *explorer) readCopies() error {
	e.copies, e.size = nil, 0
	l := e.log
	l.mu.Lock()
	s := l.index.byID[shardID(1)]
	var spans []span
	if s != nil {
		spans = l.pin(s, 0, 1<<30)
	}
	l.mu.Unlock()
	defer unpin(spans)
	for _, sp := range spans {
		c := copied{shard: s}
		if err := sp.walk(func(at Position, h entry.Header, encoded []byte) bool {
			c.moves = append(c.moves, move{at, h, encoded})
			e.size += int64(frame.HeaderSize + frame.RelocationHeader + len(encoded))
			return true
		}); err != nil {
			return err
		}
		e.copies = append(e.copies, c)
	}
	return nil
}

func (e *explorer) placeCopies() error {
	if ok, err := e.log.relocate(e.copies, e.size); err != nil || !ok {
		return errors.Join(err, fmt.Errorf("no room for a copy"))
	}
	e.copies = nil
	return e.log.barrier(soon(e.t))
}

// crash loses what was not synced, which is nothing that was acknowledged.
func (e *explorer) crash() error {
	disk := e.mem.CrashClone(vfstest.CrashOptions{})
	e.log.Kill()
	opts := e.opts
	opts.FS = disk
	r, err := tryOpen(e.t, opts)
	if err != nil {
		return err
	}
	want := e.fold
	e.rig, e.mem, e.copies = r, disk, nil
	// Whoever replays a log says again what it doesn't need.
	if s := r.log.index.byID[shardID(9)]; s != nil {
		r.log.Drop(s.number, s.end)
	}
	return same(want, r.fold)
}

// check compares what can be read with what was appended and not given up.
func (e *explorer) check() error {
	e.log.mu.Lock()
	s := e.log.index.byID[shardID(1)]
	e.log.mu.Unlock()
	if s != nil {
		if start, end := e.log.Bounds(s.number); start > min(e.floor, end) {
			return fmt.Errorf("shard %d begins at entry %d, but only those below %d were given up", s.number, start, e.floor)
		}
	}
	return e.readAll()
}

// state is a hash of all that decides what comes next: the disk, what the log keeps
// in memory, and what the explorer expects.
func (e *explorer) state() uint64 {
	h := fnv.New64a()
	h.Write([]byte(e.fold.key()))
	_ = binary.Write(h, binary.LittleEndian, []uint64{e.mem.Sum(), uint64(e.floor)})
	h.Write(sections(e.log))
	for _, c := range e.copies {
		for _, m := range c.moves {
			_ = binary.Write(h, binary.LittleEndian, []uint64{uint64(m.from), uint64(m.header.LSN)})
		}
	}
	e.log.mu.Lock()
	defer e.log.mu.Unlock()
	for _, f := range append([]*logFile{e.log.space.current, e.log.space.next}, e.log.space.free...) {
		if f != nil {
			fmt.Fprint(h, f.name)
		}
	}
	return h.Sum64()
}

// search takes every script up to a length that begins with two entries. A script
// that leads to a state where another one led before is not followed further: from
// there on, everything is the same.
type search struct {
	t       *testing.T
	opts    func(vfs.FS) Options
	seen    map[uint64]bool
	scripts int
	led     map[byte]int // how many of the states each step was the first to lead to
}

func newSearch(t *testing.T, twins Twins) *search {
	return &search{t: t, seen: map[uint64]bool{}, led: map[byte]int{}, opts: func(fsys vfs.FS) Options {
		o := smallOptions(fsys)
		o.Budget, o.Twins = minFiles*o.FileSize, twins
		return o
	}}
}

func explore(t *testing.T, depth int, twins Twins) (*search, error) {
	s := newSearch(t, twins)
	from := []string{"aa"}
	for range depth {
		var next []string
		for _, script := range from {
			for _, step := range slices.Sorted(maps.Keys(steps)) {
				longer := script + string(step)
				fresh, err := s.take(longer)
				if err != nil {
					return s, fmt.Errorf("script %q: %w", longer, err)
				}
				if fresh {
					s.led[step]++
					next = append(next, longer)
				}
			}
		}
		from = next
	}
	return s, nil
}

func (s *search) String() string {
	return fmt.Sprintf("%d states, %d scripts; first led to by %v", len(s.seen), s.scripts, s.led)
}

// take runs one script and checks where it leads to, there and after a crash, unless
// that is known.
func (s *search) take(script string) (fresh bool, err error) {
	s.scripts++
	synctest.Test(s.t, func(t *testing.T) {
		e := newExplorer(t, s.opts)
		defer func() { e.log.Kill() }()
		for i := range len(script) {
			if err = steps[script[i]](e); err != nil {
				return
			}
			synctest.Wait() // until the files that it wants are made
		}
		state := e.state()
		if fresh = !s.seen[state]; !fresh {
			return
		}
		s.seen[state] = true
		if err = e.check(); err == nil {
			err = errors.Join(e.crash(), e.check())
		}
	})
	return fresh, err
}

func TestW3_NothingComesBack(t *testing.T) {
	depth, floor := sized(3, 2), sized(300, 40)
	if *whole {
		depth, floor = 5, 10_000
	}
	s, err := explore(t, depth, Twins{})
	if err != nil {
		t.Error(err)
	}
	t.Logf("every script of %d steps: %s", depth, s)
	if len(s.seen) < floor || len(s.led) < len(steps) {
		t.Errorf("fewer than %d states, or a step leads nowhere: the model is stuck", floor)
	}
}

func TestW3_NothingComesBackOnLongWalks(t *testing.T) {
	s := newSearch(t, Twins{})
	s.opts = smallOptions // more room, for what they pile up
	const odds = "aaaaaatttddfrrrpppxkkkc"
	for seed := range sized[uint64](40, 5) {
		rng := rand.New(rand.NewPCG(seed, 9))
		script := make([]byte, 40)
		for i := range script {
			script[i] = odds[rng.IntN(len(odds))]
		}
		if _, err := s.take(string(script)); err != nil {
			t.Fatalf("script %q: %v", script, err)
		}
	}
}

func TestW3_TwinACopyIsAnAppendIsCaught(t *testing.T) {
	s, err := explore(t, 4, Twins{CopyIsAppend: true})
	if err == nil {
		t.Fatal("not caught")
	}
	t.Logf("caught after %d states: %v", len(s.seen), err)
}
