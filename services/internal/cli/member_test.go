package cli

import (
	"strings"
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

func TestJoinFlagsUseThePortOfTheOtherMembers(t *testing.T) {
	members := []*sdk.CatalogMember{{Name: "b1", Peer: "https://b1:4500", Client: "https://b1:4600"}}
	for peer, want := range map[string]string{
		"https://10.0.0.2:4500": "--catalog-listen https://10.0.0.2:4600",
		"https://b2:4500":       "--catalog-listen https://0.0.0.0:4600 --catalog-peer-listen https://0.0.0.0:4500",
		"https://b1:4501":       "--catalog-listen https://HOST:PORT",
	} {
		if got := listenFlags(peer, members); got != want {
			t.Errorf("listenFlags(%s) = %s, want %s", peer, got, want)
		}
	}
}

func TestReplaceRefusesBeforeItRemovesAMember(t *testing.T) {
	members := []*sdk.CatalogMember{
		{Name: "b1", Peer: "https://b1:4500"}, {Name: "b2", Peer: "https://b2:4500", Trouble: "gives no answer"},
	}
	for args, want := range map[string]string{
		"b3": "no member", "b1": "is running",
		"b2 b4": "not BROKER=URL", "b2 b4=https://b4": "not BROKER=URL", "b2 b4=https://b4:1/x": "not BROKER=URL",
		"b2 b1=https://b4:4500": "another member", "b2 b4=http://b1:4500": "another member",
	} {
		if _, _, err := successor(members, strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("replace %s: %v, want %q", args, err, want)
		}
	}
	members[1] = &sdk.CatalogMember{Peer: "https://b2:4500", Joining: true}
	if _, _, err := successor(members, []string{"b2"}); err == nil || !strings.Contains(err.Error(), "start its broker") {
		t.Errorf("a repeated replace: %v, want advice to start the broker", err)
	}
}

func TestAnAddedMemberHasTheSchemeOfTheCluster(t *testing.T) {
	members := []*sdk.CatalogMember{{Name: "b1", Peer: "https://b1:4500"}, {Peer: "https://b2:4500"}}
	got := joinFlags("b2", addedPeer("http://b2:4500", members), members)
	if want := "--catalog-peers b2=https://b2:4500,b1=https://b1:4500"; !strings.HasSuffix(got, want) {
		t.Errorf("the flags are %q, want them to end with %q", got, want)
	}
}
