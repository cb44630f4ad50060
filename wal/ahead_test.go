package wal

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Room that was promised is there for every write, though the assistant takes them from
// the queue one by one: together they are one batch.
func TestPromisedRoomIsThereForAGroupMadeAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fault := vfstest.NewFault(vfstest.NewMem(1))
		r := open(t, testOptions(fault))
		n := r.bind(1)
		r.add(n, 1, 100)
		var promised []func()
		for {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			release, err := r.log.Reserve(ctx, 100)
			cancel()
			if err != nil {
				break
			}
			promised = append(promised, release)
		}
		free := fault.HoldSync(inLog)
		for i, release := range promised {
			if err := r.submit(n, r.entries(n, 1, 100), nil); err != nil {
				t.Errorf("promised write %d of %d: %v", i+1, len(promised), err)
				break
			}
			release()
			synctest.Wait()
		}
		free()
		r.must(r.log.barrier(soon(t)))
		r.must(r.readAll())
		r.log.Kill()
	})
}
