package catalog

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestGoldenTokenWithAGroupScope(t *testing.T) {
	want := TokenRow{ID: "root.billing", Hash: "00", Scopes: []string{"read:shop/orders", "group:shop/billing-*"}, Created: 1e15}
	stored := golden.File(t, 5, "token-group-scope.json", encodeToken(want))
	got, err := decodeToken(kvstore.KeyValue{Key: tokenKey(want.ID), Value: stored})
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("token = %+v, want %+v", got, want)
	}
	if !bytes.HasPrefix(encodeToken(want), []byte(`{"level":5,`)) {
		t.Errorf("row = %s, want format level 5, so that earlier releases refuse the token", encodeToken(want))
	}
}

func TestGoldenNamespaceThatRequiresGroupScopes(t *testing.T) {
	want := NamespaceRow{Name: "shop", Config: NamespaceConfig{RequireGroupScopes: true}, Created: 1e15}
	stored := golden.File(t, 5, "namespace-group-scopes.json", encodeNamespace(want))
	got, err := decodeNamespace(kvstore.KeyValue{Key: namespaceKey(want.Name), Value: stored})
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("namespace = %+v, want %+v", got, want)
	}
}
