package control_test

import (
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// The same on the real store: a broker takes its registration back, and all that it
// led goes to others.
func TestOnEtcd(t *testing.T) {
	kv, err := etcdkv.Open(t.Context(), etcdkv.Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: catalog.Level}); err != nil {
		t.Fatal(err)
	}
	w := &world{t: t}
	w.cat = w.open(kv, catalog.Twins{})
	if _, err := w.cat.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, ""); err != nil {
		t.Fatal(err)
	}
	var sessions []*catalog.Session
	for _, row := range brokers("x", "y", "z") {
		s, err := w.cat.Brokers().Register(t.Context(), row, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		sessions = append(sessions, s)
	}
	w.serve(reduced(1000), 3)
	g := run.NewGroup(t.Context())
	g.Go("controller", control.New(control.Options{Catalog: w.cat, Session: sessions[1]}).Run)

	gone := &node{row: sessions[0].Row}
	held := len(led(w.rows(), gone))
	at, err := w.cat.Revision(t.Context())
	start := time.Now()
	if err := errors.Join(err, sessions[0].End(t.Context())); err != nil {
		t.Fatal(err)
	}
	for len(led(w.rows(), gone)) > 0 {
		if at, err = w.cat.Changed(t.Context(), catalog.AreaShards, at); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d shards got another leader in %s", held, time.Since(start))
	g.Stop()
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}
