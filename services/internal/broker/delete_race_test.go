package broker_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// slowShardRead delays the answer to one read of a shard's row, so that the answer can be stale.
type slowShardRead struct {
	kvstore.KV
	armed atomic.Bool
}

func (kv *slowShardRead) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	item, found, at, err := kv.KV.Get(ctx, key)
	if strings.HasPrefix(key, "shards/") && kv.armed.Swap(false) {
		time.Sleep(2 * time.Second)
	}
	return item, found, at, err
}

func TestRowReadBeforeADeleteDoesNotBringTheShardBack(t *testing.T) {
	for name, learn := range map[string]bool{"client request": false, "leader message": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kv := &slowShardRead{}
				c := nodetest.Start(t, nodetest.Options{Tune: intercept(kv, &kv.KV)})
				n := c.Nodes[0]
				id := n.Create("logs/short-lived")
				opened := make(chan error, 1)
				if learn {
					n.Append(id, "a")
					kv.armed.Store(true)
					n.Broker.Learn(id)
				} else {
					kv.armed.Store(true)
					go func() { opened <- n.Broker.OpenShard(c.Context(), id) }()
				}
				synctest.Wait()
				if kv.armed.Load() {
					t.Fatal("the shard's row was not read")
				}

				// The broker hears of this delete only through its watch.
				if _, err := n.Catalog.Streams().Delete(c.Context(), id.Stream, id.Incarnation); err != nil {
					t.Fatal(err)
				}
				time.Sleep(3 * time.Second)
				if held := n.Broker.Held(id.Stream); held != nil {
					t.Errorf("shards held after the delete = %v, want none", held)
				}
				if !learn {
					if err := <-opened; !errors.Is(err, meta.ErrDeleted) || !errors.Is(err, meta.ErrNotFound) {
						t.Errorf("opening the shard = %v, want an error that it was deleted", err)
					}
				}
			})
		})
	}
}
