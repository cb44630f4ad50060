package broker_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// streamReads counts the reads of single streams.
type streamReads struct {
	kvstore.KV
	count atomic.Int64
}

func (s *streamReads) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if strings.HasPrefix(key, "streams/idle/") {
		s.count.Add(1)
	}
	return s.KV.Get(ctx, key)
}

func TestShardsThatWaitForTheirUploadDoNotPollTheirSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := &streamReads{}
		n := nodetest.StartNode(t, nodetest.Options{Tune: intercept(kv, &kv.KV), Flags: []string{"--segment-age=1h"}})
		populate(t, n, 10)
		time.Sleep(3 * time.Minute) // The new namespace may count as a change.
		kv.count.Store(0)
		time.Sleep(5 * time.Minute)
		if got := kv.count.Load(); got != 0 {
			t.Errorf("the broker read streams %d times while nothing changed, want 0", got)
		}
	})
}
