package nodetest

import (
	"context"
	"sync"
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

// diskAttachment ends a killed process's use of its disk. The goroutines of that process run for a moment after the
// disk has been copied. A test that calls the broker directly could otherwise get an acknowledgement of a write
// that the copy lacks.
type diskAttachment struct {
	mu       sync.RWMutex
	detached bool
	replaced bool // The test has given the broker another disk, which is not copied and must not see a failure.
}

// detach runs a function that copies the disk. Every write and sync that has succeeded is in the copy.
func (a *diskAttachment) detach(copyDisk func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	copyDisk()
	a.detached = !a.replaced
}

// confirm returns the result of a write or a sync, or an error if the copy may lack it.
func (a *diskAttachment) confirm(result error) error {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if a.detached {
		return syscall.EIO
	}
	return result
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
	f.node.cluster.preemption.maybe()
	time.Sleep(time.Duration(f.node.cluster.syncDelay.Load() + f.node.disk.syncDelay.Load()))
	f.node.disk.stalled.pass(context.Background(), f.process)
	return f.process.disk.confirm(f.File.Sync())
}

func (f linkedFile) WriteZeroes(from, to int64) error { return vfs.WriteZeroes(f.File, from, to) }

func (f linkedFile) WriteAll(buffers [][]byte, offset int64) error {
	f.node.cluster.preemption.maybe()
	if f.node.disk.broken.Load() {
		return syscall.EIO
	}
	f.process.diskWrites.Add(1)
	return f.process.disk.confirm(f.File.WriteAll(buffers, offset))
}
