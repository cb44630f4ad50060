package group

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
)

// slowLog delays the append at one offset.
type slowLog struct {
	Log
	at    meta.Offset
	delay time.Duration
}

func (l slowLog) Append(ctx context.Context, shard uint32, at meta.Offset, values [][]byte) (meta.Lineage, error) {
	if at == l.at {
		time.Sleep(l.delay)
	}
	return l.Log.Append(ctx, shard, at, values)
}

// No heartbeat is answered while a change is being appended, so that time must not end a session.
//
// Rows: G2
func TestSlowAppendExpiresNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, c, name := calmWorld()
		c.now, c.opts.Log = time.Now, slowLog{c.opts.Log, 1, DefaultSessionTimeout + 5*time.Second}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { c.Run(ctx) })
		for _, member := range []string{"first", "second"} {
			if _, err := c.Join(ctx, w.joinRequest(name, member)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(DefaultSessionTimeout / 2)
		if got := c.partitions[0].members.Load(); got != 2 {
			t.Fatalf("after the slow append the group has %d members, want 2", got)
		}
		time.Sleep(time.Minute)
		if got := c.partitions[0].members.Load(); got != 0 {
			t.Fatalf("after a minute without heartbeats the group has %d members, want none", got)
		}
	})
}
