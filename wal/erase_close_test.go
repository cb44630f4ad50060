package wal

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// An erasure that waits for the disk while its log is closed must not write any more: the
// directory is unlocked, and the next start appends where the erasure saw dead bytes.
func TestEraseWritesNothingAfterClose(t *testing.T) {
	faulty := vfstest.NewFault(vfstest.NewMem(1))
	r, _ := secretLog(t, faulty)
	reading, resume := make(chan struct{}), make(chan struct{})
	var (
		once   sync.Once
		closed atomic.Bool
	)
	faulty.Hook(func(o vfstest.Op) {
		if o.Kind == vfstest.OpRead && o.Off == frame.Block { // extents begin after a group header
			once.Do(func() { close(reading); <-resume })
		}
		if o.Kind == vfstest.OpWrite && closed.Load() {
			t.Errorf("%d bytes were written to %s after Close", o.Len, o.Path)
		}
	}, nil)
	done := make(chan error, 1)
	go func() { done <- r.log.Erase(t.Context(), r.capture) }()
	<-reading
	err := r.log.Close(t.Context())
	closed.Store(true)
	close(resume)
	if erased := <-done; err != nil || !errors.Is(erased, ErrClosed) {
		t.Errorf("Close = %v and Erase = %v, want nil and ErrClosed", err, erased)
	}
}
