package access

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

// brokerWithTokens opens a broker of a new cluster that has all features, and the tokens as a restore leaves them.
func brokerWithTokens(t *testing.T, rows []catalog.TokenRow) *testBroker {
	store := memkv.New(memkv.Options{})
	t.Cleanup(func() { _ = store.Close() })
	_, err := catalog.Initialize(t.Context(), store, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: catalog.LatestLevel})
	succeeds(t, err)
	c, err := catalog.Open(t.Context(), store, catalog.Options{})
	succeeds(t, err)
	var restored catalog.Export
	for _, row := range rows {
		row.Disabled = true
		restored.Tokens = append(restored.Tokens, row)
	}
	succeeds(t, c.Restore().Import(t.Context(), restored))
	return openBroker(t, store)
}

func TestARestoredClusterRefusesAReplacedRootToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original, leaked := brokerWithTokens(t, nil), NewSecret()
		succeeds(t, original.Bootstrap(t.Context(), original.dir, leaked))
		current, err := original.ResetRoot(t.Context())
		succeeds(t, err)

		restored := brokerWithTokens(t, original.rows())
		succeeds(t, restored.Bootstrap(t.Context(), restored.dir, leaked))
		fails(t, "the replaced root token", restored.read(Bearer(leaked)), meta.ErrUnauthenticated)
		succeeds(t, restored.read(restored.file(RootTokenFile)))

		again := brokerWithTokens(t, restored.rows())
		succeeds(t, again.Bootstrap(t.Context(), again.dir, leaked))
		fails(t, "the replaced root token after a second restore", again.read(Bearer(leaked)), meta.ErrUnauthenticated)

		for _, secret := range []string{current, NewSecret()} {
			b := brokerWithTokens(t, original.rows())
			succeeds(t, b.Bootstrap(t.Context(), b.dir, secret))
			succeeds(t, b.read(Bearer(secret)))
		}
	})
}
