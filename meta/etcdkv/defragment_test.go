package etcdkv_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/etcdkv"
)

func TestMembersDefragmentOneAtATime(t *testing.T) {
	stores := openTogether(t, free(t, 6), t.TempDir(), t.TempDir(), t.TempDir())
	var active, done atomic.Int32
	var members sync.WaitGroup
	for _, s := range stores {
		members.Go(func() {
			err := etcdkv.InTurn(s, t.Context(), func() error {
				defer active.Add(-1)
				if active.Add(1) > 1 {
					t.Error("two members have their turn at the same time")
				}
				time.Sleep(200 * time.Millisecond) // This stands for the rewrite.
				done.Add(1)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	members.Wait()
	if done.Load() != 3 {
		t.Errorf("%d members had a turn, want 3", done.Load())
	}
}
