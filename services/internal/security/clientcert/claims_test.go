package clientcert

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net/url"
	"testing"

	"github.com/varve-io/varve/services/internal/security/certs/certstest"
)

func TestClaimsOfACertificate(t *testing.T) {
	ca := certstest.NewCA(t, "clients")
	cn := func(value string) pkix.AttributeTypeAndValue {
		return pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: value}
	}
	unit := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, 11}, Value: "web"}
	subject := func(attributes ...pkix.AttributeTypeAndValue) x509.Certificate {
		return x509.Certificate{Subject: pkix.Name{ExtraNames: attributes}}
	}
	for _, c := range []struct {
		template     x509.Certificate
		name, claims string
	}{
		{subject(unit, cn("shop")), "CN=shop,OU=web", "map[ca:[CN=clients] cn:[shop] ou:[web] sub:[CN=shop,OU=web]]"},
		{subject(cn("shop"), unit), "OU=web,CN=shop", "map[ca:[CN=clients] cn:[shop] ou:[web] sub:[OU=web,CN=shop]]"},
		{subject(cn("x,OU=web")), `CN=x\2COU=web`, `map[ca:[CN=clients] cn:[x,OU=web] sub:[CN=x\2COU=web]]`},
		{subject(unit, cn(`x\`)), `CN=x\\,OU=web`, `map[ca:[CN=clients] cn:[x\] ou:[web] sub:[CN=x\\,OU=web]]`},
		{subject(cn("shop"), cn("admin")), "CN=admin,CN=shop", "map[ca:[CN=clients] sub:[CN=admin,CN=shop]]"},
		{
			x509.Certificate{URIs: []*url.URL{{Scheme: "spiffe", Host: "example.com", Path: "/shop"}}, DNSNames: []string{"shop.example.com"}},
			"spiffe://example.com/shop", "map[ca:[CN=clients] dns:[shop.example.com] sub:[] uri:[spiffe://example.com/shop]]",
		},
	} {
		leaf := ca.Issue(c.template).Leaf
		if got := Name(leaf); got != c.name {
			t.Errorf("name = %s, want %s", got, c.name)
		}
		if got := fmt.Sprint(claimsOf(leaf, ca.Leaf)); got != c.claims {
			t.Errorf("claims = %s, want %s", got, c.claims)
		}
	}
}
