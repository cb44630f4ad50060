package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
)

const (
	walDir    = "wal"
	logSuffix = ".log"
)

// logFile is one file of the log. Its header says which positions it holds; a
// free file holds none. Fields but pins are guarded by the log's mutex, or not
// shared yet.
type logFile struct {
	name   string // within the wal folder
	number uint64 // in the name
	f      vfs.File
	header frame.File // zero while free
	size   int64
	live   int64 // bytes of extents in it
	pins   atomic.Int32
	begun  time.Time // when it last became the current file
	use    *fileUse  // nil unless dropped entries are remembered in it

	// writing is held while a group is written or dead bytes are erased. It is taken
	// before the log's mutex.
	writing sync.Mutex
	written Position // end of the last group that was written to the file; guarded by writing
	// writtenFrom is the file's first position when that group was written; guarded by writing.
	writtenFrom Position
}

func (f *logFile) first() Position { return Position(f.header.First) }
func (f *logFile) end() Position   { return Position(f.header.First) + Position(f.size) }

// limit is where the block for the last group begins.
func (f *logFile) limit() Position { return f.end() - frame.Block }

func (f *logFile) holds(p Position) bool {
	return f.header.Salt != 0 && p >= f.first() && p < f.end()
}

func (f *logFile) offset(p Position) int64 { return int64(p - f.first()) }

// readAt reads all of b at a position.
func (f *logFile) readAt(b []byte, p Position) error {
	n, err := f.f.ReadAt(b, f.offset(p))
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = meta.Errorf(meta.ErrCorrupt, "file ends early: %d of %d bytes", n, len(b))
	}
	return fmt.Errorf("reading %s/%s at position %d: %w", walDir, f.name, p, err)
}

func fileName(number uint64) string { return fmt.Sprintf("%08d%s", number, logSuffix) }

func fileNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, logSuffix)
	if !ok {
		return 0, false
	}
	var n uint64
	if _, err := fmt.Sscanf(digits, "%d", &n); err != nil || fileName(n) != name {
		return 0, false
	}
	return n, true
}

// folder makes and prepares log files. It keeps no state that needs a lock.
type folder struct {
	fs   vfs.FS
	dir  string // the wal folder
	rand io.Reader
	size int64
	// origin is the id that the directory was made with; every header bears it.
	origin meta.StorageID
	// spare is how much a new file leaves free on the disk: the ballast's room.
	spare atomic.Int64
	// makeRoom is Options.MakeRoom.
	makeRoom func(bytes uint64)
	// skipDirSync is the twin NoDirSync.
	skipDirSync bool
}

// create makes a free file, written with zeroes and synced, and syncs its name.
// What a failure left behind is removed.
func (d *folder) create(number uint64, pace pacer) (*logFile, error) {
	name := fileName(number)
	full := path.Join(d.dir, name)
	need := uint64(d.size + d.spare.Load())
	free, err := d.fs.Free(d.dir)
	if err == nil && free < need && d.makeRoom != nil {
		d.makeRoom(need)
		free, err = d.fs.Free(d.dir)
	}
	if err == nil && free < need {
		return nil, meta.Errorf(meta.ErrExhausted, "no space for another log file: %d bytes are free on the disk of %s, %d are needed; free some space", free, d.dir, need)
	}
	f, err := d.fs.Create(full)
	if err != nil {
		return nil, fmt.Errorf("creating log file %s: %w", full, exhausted(err))
	}
	if err = fill(f, d.size, pace); err == nil {
		err = d.syncNames()
	}
	if err != nil {
		_ = f.Close()         // the first error is the one to tell
		_ = d.fs.Remove(full) // gives the room back; a leftover is found at the next start
		return nil, fmt.Errorf("preallocating log file %s: %w", full, exhausted(err))
	}
	return &logFile{name: name, number: number, f: f, size: d.size}, nil
}

// syncNames makes the names of log files durable.
func (d *folder) syncNames() error {
	if d.skipDirSync {
		return nil
	}
	return d.fs.SyncDir(d.dir)
}

// refresh makes a file free for use whose header doesn't verify: what a start before
// failed to erase on disk goes for good, and what a crash left unwritten is written,
// so that the writer never meets a full disk in it.
func (d *folder) refresh(f *logFile) error {
	if n, err := f.f.Allocated(); err == nil && n >= f.size {
		return erase(f)
	}
	return fill(f.f, f.size, nil)
}

// fillStep is how much of a new file is written at a time, and hurriedStep the most, when
// the file is behind. A commit waits behind all that the disk was given before: a whole
// file at once held appends up for 60 to 180 ms.
const fillStep, hurriedStep = 128 << 10, 4 << 20

// A pacer is called between two steps of a fill, with the bytes so far and how long the last step
// took. It may wait, and returns by how many bytes the file is behind.
type pacer func(filled int64, took time.Duration) (behind int64)

// fill writes a whole file with zeroes, durably; without a pacer, in a hurry.
func fill(f vfs.File, size int64, pace pacer) error {
	direct, synced := true, int64(0)
	for at, step := int64(0), int64(fillStep); at < size; {
		began, end := time.Now(), min(at+step, size)
		var err error
		if direct {
			err = vfs.WriteZeroes(f, at, end)
			direct = !errors.Is(err, errors.ErrUnsupported)
		}
		if !direct {
			err = writeZeroes(f, at, end)
		}
		if err != nil {
			return err
		}
		// Direct writes leave nothing in the page cache for a commit to wait behind.
		if !direct || end == size || end-synced >= hurriedStep {
			if err := f.Sync(); err != nil {
				return err
			}
			synced = end
		}
		if at, step = end, hurriedStep; at < size && pace != nil {
			step = min(max(pace(at, time.Since(began))/fillStep, 1)*fillStep, hurriedStep)
		}
	}
	return nil
}

// prepare gives a free file its next life: a new salt and its place in the log,
// durable before it is used.
func (d *folder) prepare(f *logFile, first Position) error {
	salt, err := d.random()
	if err != nil {
		return err
	}
	h := frame.File{Size: f.size, First: uint64(first), Salt: salt, Storage: d.origin}
	if _, err := f.f.WriteAt(frame.AppendFile(nil, h), 0); err != nil {
		return fmt.Errorf("writing the header of log file %s: %w", f.name, err)
	}
	if err := f.f.Sync(); err != nil {
		return fmt.Errorf("syncing the header of log file %s: %w", f.name, err)
	}
	f.header = h
	return nil
}

// remove deletes a free file and its name.
func (d *folder) remove(f *logFile) error {
	err := errors.Join(f.f.Close(), d.fs.Remove(path.Join(d.dir, f.name)))
	if err == nil {
		err = d.syncNames()
	}
	if err != nil {
		return fmt.Errorf("removing log file %s: %w", f.name, err)
	}
	return nil
}

// random returns a number that is not 0.
func (d *folder) random() (uint64, error) {
	var b [8]byte
	for {
		if _, err := io.ReadFull(d.rand, b[:]); err != nil {
			return 0, fmt.Errorf("generating a random salt: %w", err)
		}
		if n := binary.LittleEndian.Uint64(b[:]); n != 0 {
			return n, nil
		}
	}
}

// zeroStep is how many zeroes one write has. Linux keeps them as one piece of its cache, and goes
// through all of that for each later write into it, however small.
const zeroStep = 64 << 10

func writeZeroes(f vfs.File, from, to int64) error {
	for from < to {
		n := min(zeroStep, to-from)
		if _, err := f.WriteAt(zeroes[:n], from); err != nil {
			return err
		}
		from += n
	}
	return nil
}
