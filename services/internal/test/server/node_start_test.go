package server_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// aroundKV passes each call through a function, with the kind of error that its failure would have.
type aroundKV struct {
	node.CatalogStore
	around func(ctx context.Context, kind error, send func() error) error
}

func (k aroundKV) Get(ctx context.Context, key string) (kv kvstore.KeyValue, found bool, at meta.Revision, err error) {
	if err := k.around(ctx, meta.ErrUnavailable, func() error { kv, found, at, err = k.CatalogStore.Get(ctx, key); return err }); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	return kv, found, at, nil
}

func (k aroundKV) Range(ctx context.Context, r kvstore.RangeRequest) (page kvstore.Page, err error) {
	if err := k.around(ctx, meta.ErrUnavailable, func() error { page, err = k.CatalogStore.Range(ctx, r); return err }); err != nil {
		return kvstore.Page{}, err
	}
	return page, nil
}

func (k aroundKV) Commit(ctx context.Context, t kvstore.Transaction) (result kvstore.Result, err error) {
	if err := k.around(ctx, meta.ErrUnknown, func() error { result, err = k.CatalogStore.Commit(ctx, t); return err }); err != nil {
		return kvstore.Result{}, err
	}
	return result, nil
}

func (k aroundKV) Lease(ctx context.Context, ttl time.Duration) (id kvstore.LeaseID, err error) {
	if err := k.around(ctx, meta.ErrUnavailable, func() error { id, err = k.CatalogStore.Lease(ctx, ttl); return err }); err != nil {
		return 0, err
	}
	return id, nil
}

func (k aroundKV) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	return k.around(ctx, meta.ErrUnavailable, func() error { return k.CatalogStore.KeepAlive(ctx, id) })
}

// catalogElection fails one call, and all that follow for some time.
type catalogElection struct {
	lasts   time.Duration
	applied bool // Only writes count, and the one that fails is applied.

	mu    sync.Mutex
	left  int // The call that brings this to zero fails.
	until time.Time
}

// failAt chooses the call, and reports whether the one chosen before was reached.
func (e *catalogElection) failAt(call int) (reached bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	reached, e.left, e.until = e.left <= 0, call, time.Time{}
	return reached
}

func (e *catalogElection) around(_ context.Context, kind error, send func() error) error {
	e.mu.Lock()
	first := false
	if !e.applied || kind == meta.ErrUnknown {
		e.left--
		first = e.left == 0
	}
	if first {
		e.until = time.Now().Add(e.lasts)
	}
	fails := first || time.Now().Before(e.until)
	e.mu.Unlock()
	if !fails {
		return send()
	}
	if first && e.applied {
		_ = send()
	}
	return meta.Errorf(kind, "etcdserver: leader changed")
}

func (e *catalogElection) tune(n *nodetest.Node, o *node.Options) {
	if n.ID == "a" {
		o.KV = aroundKV{o.KV.(node.CatalogStore), e.around}
	}
}

func TestStartOutlastsTheFailureOfEachCatalogCall(t *testing.T) {
	for name, prepare := range map[string]func(*nodetest.Cluster){
		"first start": func(*nodetest.Cluster) {},
		"join":        func(c *nodetest.Cluster) { c.NewNode().Start() },
		"restart": func(c *nodetest.Cluster) {
			c.Nodes[0].Start()
			c.Append(c.Create("logs/old", 1)[0], "one")
			c.Kill()
		},
	} {
		// The long election outlasts the lease, and the retries of writes and of changes to tokens.
		for _, e := range []*catalogElection{{lasts: 30 * time.Second}, {applied: true}, {applied: true, lasts: 30 * time.Second}} {
			t.Run(fmt.Sprintf("%s/%v/applied=%v", name, e.lasts, e.applied), func(t *testing.T) {
				call := 0
				for reached := true; reached; {
					if call++; testing.Short() && !e.applied {
						call += 10
					}
					synctest.Test(t, func(t *testing.T) {
						c := nodetest.New(t, nodetest.Options{Tokens: true, Tune: e.tune})
						prepare(c)
						e.failAt(call)
						n := c.Nodes[0]
						if err := n.TryStart(); err != nil {
							t.Fatalf("the start ended after a failure of call %d: %v", call, err)
						}
						reached = e.failAt(0)
						c.Advance(3 * time.Second)
						if _, registered := n.Broker.Registry().Find(n.ID); !registered || n.Exited() {
							t.Fatalf("the broker is not registered after a failure of call %d", call)
						}
						c.Append(c.Create("logs/new", 1)[0], "two")
					})
				}
				if call < 3 {
					t.Error("want at least the two writes that register a broker")
				}
			})
		}
	}
}

func TestStartGivesUpOnACatalogThatStaysDown(t *testing.T) {
	for _, writes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			e := &catalogElection{lasts: time.Hour, applied: writes, left: 4}
			err := nodetest.New(t, nodetest.Options{Tokens: true, Tune: e.tune}).Nodes[0].TryStart()
			if err == nil || !strings.Contains(err.Error(), "--catalog-wait") {
				t.Errorf("start = %v, want an error that names --catalog-wait", err)
			}
		})
	}
}

func TestGeneratedRootTokenSurvivesALostAnswer(t *testing.T) {
	for call, reached := 1, true; reached; call++ {
		synctest.Test(t, func(t *testing.T) {
			e, data := &catalogElection{lasts: 30 * time.Second, applied: true, left: call}, t.TempDir()
			nodetest.New(t, nodetest.Options{Flags: []string{"--auth", "--data=" + data}, Tune: e.tune}).Nodes[0].Start()
			reached = e.failAt(0)
			if _, err := os.Stat(filepath.Join(data, access.RootTokenFile)); err != nil {
				t.Errorf("the root token after write %d lost its answer: %v", call, err)
			}
		})
	}
}
