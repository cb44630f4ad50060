package nodetest

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/varve-io/varve/wal/vfs"
)

// diskFaults are the faults of one machine's disk.
type diskFaults struct {
	stalled   barrier
	broken    atomic.Bool
	syncDelay atomic.Int64 // In nanoseconds.
}

// diskLink is one process's view of its disk. It counts the writes of log entries, and applies the faults.
type diskLink struct {
	vfs.FS
	node    *Node
	process *process
}

func (l diskLink) Create(name string) (vfs.File, error) { return l.wrap(l.FS.Create(name)) }
func (l diskLink) Open(name string) (vfs.File, error)   { return l.wrap(l.FS.Open(name)) }

func (l diskLink) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return linkedFile{f, l.node, l.process}, nil
}

type linkedFile struct {
	vfs.File
	node    *Node
	process *process
}

func (f linkedFile) Sync() error {
	time.Sleep(time.Duration(f.node.cluster.syncDelay.Load() + f.node.disk.syncDelay.Load()))
	f.node.disk.stalled.pass(context.Background(), f.process)
	return f.File.Sync()
}

func (f linkedFile) WriteZeroes(from, to int64) error { return vfs.WriteZeroes(f.File, from, to) }

func (f linkedFile) WriteAll(buffers [][]byte, offset int64) error {
	if f.node.disk.broken.Load() {
		return syscall.EIO
	}
	f.process.diskWrites.Add(1)
	return f.File.WriteAll(buffers, offset)
}
