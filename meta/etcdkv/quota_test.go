package etcdkv_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestAFullCatalogRefusesOnlyItsLargestNamespace(t *testing.T) {
	ctx, urls, opt := t.Context(), free(t, 2), options(t.TempDir())
	opt.Quota = 1 << 20
	opt.Network = &etcdkv.Network{ListenClients: urls[0], ListenPeers: urls[1], Members: map[string]string{"varve": urls[1]}}
	member := open(t, opt)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	client, err := etcdkv.Connect(ctx, etcdkv.ConnectOptions{Endpoints: urls[:1]})
	must(nil, err)
	defer func() { _ = client.Close() }()
	must(catalog.Initialize(ctx, member, catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.LatestLevel, Generation: 1}))
	c, err := catalog.Open(ctx, member, catalog.Options{})
	must(nil, err)
	create := func(namespace, name string) (catalog.StreamRow, error) {
		must(c.Namespaces().Create(ctx, namespace, catalog.NamespaceConfig{}, "once"))
		row, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: meta.StreamName{Namespace: namespace, Name: name}, Shards: 16})
		return row, err
	}
	large, err := create("large", "first")
	must(nil, err)
	fill := kvstore.Transaction{Essential: true}
	for i := range 20 {
		fill.Then = append(fill.Then, kvstore.Op{Key: fmt.Sprint("tombstones/large/", i), Value: make([]byte, 60<<10)})
	}
	must(member.Commit(ctx, fill))
	for i, kv := range []kvstore.KV{member, client} {
		c, err = catalog.Open(ctx, kv, catalog.Options{})
		must(nil, err)
		_, created := create("large", "second")
		_, grown := c.Streams().Grow(ctx, catalog.GrowStream{Name: large.Name, Shards: 17})
		_, updated := c.Streams().Update(ctx, large.Name, catalog.StreamConfig{Properties: catalog.Properties{"a": strings.Repeat("b", 1000)}}, 0)
		for _, err := range []error{created, grown, updated} {
			if !errors.Is(err, meta.ErrExhausted) {
				t.Errorf("store %d: the largest namespace got %v, want a full catalog", i, err)
			}
		}
		small := fmt.Sprint("small", i)
		must(create(small, "s"))
		must(c.Quotas().Update(ctx, small, func(q *catalog.Quota) { q.Streams = 1 })) // Like a registration, this creates a key.
	}
}
