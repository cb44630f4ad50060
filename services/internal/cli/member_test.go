package cli

import (
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestJoinFlagsUseTheSchemeOfTheMember(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		old, added := scheme+"://b1:4500", scheme+"://b2:4500"
		got := joinFlags("b2", added, []*sdk.CatalogMember{{Name: "b1", Peer: old}, {Peer: added}})
		want := "--broker b2 --catalog-join --catalog-listen " + scheme + "://HOST:PORT --catalog-peers b2=" + added + ",b1=" + old
		if got != want {
			t.Errorf("joinFlags = %q, want %q", got, want)
		}
	}
}
