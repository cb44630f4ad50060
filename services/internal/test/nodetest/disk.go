package nodetest

import (
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/wal/vfs"
)

// countingFS counts the writes of log entries to its files, and delays their syncs.
type countingFS struct {
	vfs.FS
	writes, syncDelay *atomic.Int64
}

func (fs countingFS) Create(name string) (vfs.File, error) { return fs.wrap(fs.FS.Create(name)) }
func (fs countingFS) Open(name string) (vfs.File, error)   { return fs.wrap(fs.FS.Open(name)) }

func (fs countingFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{f, fs.writes, fs.syncDelay}, nil
}

type countingFile struct {
	vfs.File
	writes, syncDelay *atomic.Int64
}

func (f countingFile) Sync() error {
	time.Sleep(time.Duration(f.syncDelay.Load()))
	return f.File.Sync()
}

func (f countingFile) WriteAll(buffers [][]byte, offset int64) error {
	f.writes.Add(1)
	return f.File.WriteAll(buffers, offset)
}
