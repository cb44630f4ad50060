package catalog

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestGoldenTokenWithReplacedSecrets(t *testing.T) {
	row := TokenRow{ID: "root", Hash: "cc", Scopes: []string{"read:app"}, Created: 1000, Replaced: []string{"aa", "bb"}}
	golden.File(t, 6, "token-replaced.json", encodeToken(row))
	decoded, err := decodeToken(kvstore.KeyValue{Key: tokenKey(row.ID), Value: encodeToken(row)})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(decoded.Replaced, row.Replaced) {
		t.Errorf("replaced secrets = %v, want %v", decoded.Replaced, row.Replaced)
	}
}
