package server_test

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

func TestACertificateWithScopesInTwoNamespacesIsRefused(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		billing := w.clients.Issue(billingCertificate())
		w.setRules(`[{claims: {cn: billing}, scopes: ["read:prod", "read:staging"]}]`)
		w.Eventually("the ambiguous login is refused", func() bool { return !isServed(w.dial(w.Any(), billing)) })
		w.setRules(`[{claims: {cn: billing}, scopes: ["read:staging"]}]`)
		w.Eventually("the login with one namespace is served", func() bool { return isServed(w.dial(w.Any(), billing)) })
	})
}

func TestAGroupScopeInARuleReservesItsName(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		service, root := w.Any().API, api.Caller{Principal: access.Bearer(w.RootToken)}
		stream, err := service.Streams.Create(w.Context(), root, streamapi.CreateStreamRequest{Name: "default/orders"})
		w.Must(err)
		_, secret, err := service.Tokens.Create(w.Context(), root, access.CreateRequest{Scopes: []string{"consume:default"}})
		w.Must(err)
		use := func() error {
			request := groupapi.PositionsRequest{ShardRef: api.RefOf(stream.Shard(0)), Group: new("billing")}
			_, err := service.Groups.ListPositions(w.Context(), api.Caller{Principal: access.Bearer(secret)}, request)
			return err
		}
		if err := use(); !errors.Is(err, meta.ErrDenied) {
			t.Errorf("using the group of a certificate's rule: error = %v, want a denial", err)
		}
		w.setRules(`[{claims: {cn: billing}, scopes: ["read:default"]}]`)
		w.Eventually("the name is free without the rule", func() bool { return use() == nil })
	})
}
