package tiering

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestTakeoverWithAListingThatOmitsTheNewClaim(t *testing.T) {
	const nothing = "no such key"
	ctx, b := t.Context(), &partialListing{mem.New("test"), nothing}
	open := func(id byte) *Store {
		s, err := New(Options{Bucket: b, Cluster: meta.ClusterID{id}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	old, restored := open(1), open(2)
	if _, err := old.Ownership().Claim(ctx, ClaimOptions{Level: 1}); err != nil {
		t.Fatal(err)
	}
	b.omit = claimKey(2, meta.ClusterID{2})
	if _, err := restored.Ownership().Claim(ctx, ClaimOptions{Level: 1, Takeover: true}); !errors.Is(err, meta.ErrUnavailable) {
		t.Errorf("takeover that the old cluster cannot see = %v, want to be told to try again", err)
	}
	b.omit = nothing
	if _, err := restored.Ownership().Claim(ctx, ClaimOptions{Level: 1, Takeover: true}); err != nil {
		t.Fatal(err)
	}
	for _, omit := range []string{nothing, claimKey(2, meta.ClusterID{2})} {
		b.omit = omit
		if err := old.Ownership().CheckClaim(ctx); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("check of the replaced claim, with %q omitted = %v, want it lost", omit, err)
		}
	}
}
