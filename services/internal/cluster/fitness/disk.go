package fitness

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"syscall"

	"github.com/varve-io/varve/wal/vfs"
)

const (
	// probeFile exists only during a probe. Every release ignores a name with a leading dot in the log's folder.
	probeFile  = ".probe"
	probeBytes = 4 << 10
)

// ProbeDisk writes, syncs and removes a small file in a folder.
func ProbeDisk(disk vfs.FS, dir string) error {
	name := path.Join(dir, probeFile)
	f, err := disk.Create(name)
	if errors.Is(err, fs.ErrExist) { // A crash has left it.
		f, err = disk.Open(name)
	}
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		return fmt.Errorf("%w: %w", ErrNotProbed, err)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, probeBytes), 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), disk.Remove(name))
}

// WatchDisk returns a file system that reports the writes and syncs of its files to a meter.
func WatchDisk(disk vfs.FS, m *Meter) vfs.FS { return watchedFS{disk, m} }

type watchedFS struct {
	vfs.FS
	meter *Meter
}

func (w watchedFS) Create(name string) (vfs.File, error) { return w.open(name, w.FS.Create) }
func (w watchedFS) Open(name string) (vfs.File, error)   { return w.open(name, w.FS.Open) }

func (w watchedFS) open(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	work := w.meter.Begin(0)
	f, err := open(name)
	w.meter.End(work, errors.Is(err, syscall.ENOSPC))
	if err != nil {
		return nil, err
	}
	return watchedFile{f, w.meter}, nil
}

type watchedFile struct {
	vfs.File
	meter *Meter
}

func (f watchedFile) WriteAt(p []byte, offset int64) (int, error) {
	work := f.meter.Begin(0)
	n, err := f.File.WriteAt(p, offset)
	f.meter.End(work, err != nil)
	return n, err
}

func (f watchedFile) WriteAll(buffers [][]byte, offset int64) error {
	work := f.meter.Begin(0)
	err := f.File.WriteAll(buffers, offset)
	f.meter.End(work, err != nil)
	return err
}

func (f watchedFile) WriteZeroes(from, to int64) error {
	work := f.meter.Begin(0)
	err := vfs.WriteZeroes(f.File, from, to)
	f.meter.End(work, err != nil && !errors.Is(err, errors.ErrUnsupported))
	return err
}

func (f watchedFile) Sync() error {
	work := f.meter.Begin(0)
	err := f.File.Sync()
	f.meter.End(work, err != nil)
	return err
}
