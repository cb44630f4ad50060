package clientcert

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"

	"github.com/varve-io/varve/services/internal/security/oidc"
)

// claimsOf returns what rules can match of a certificate and of the CA under which it was verified.
func claimsOf(leaf, ca *x509.Certificate) oidc.Claims {
	claims := oidc.Claims{}
	for name, values := range map[string][]string{
		"sub": {subjectOf(leaf)},
		"cn":  commonName(leaf),
		"ou":  leaf.Subject.OrganizationalUnit,
		"o":   leaf.Subject.Organization,
		"dns": leaf.DNSNames,
		"uri": urisOf(leaf),
		"ca":  {subjectOf(ca)},
	} {
		var list []any
		for _, value := range values {
			list = append(list, value)
		}
		if len(list) > 0 {
			claims[name] = list
		}
	}
	return claims
}

// Name returns the name of a certificate's holder for messages: its subject, or else its first alternative name.
func Name(leaf *x509.Certificate) string {
	if subject := subjectOf(leaf); subject != "" {
		return subject
	}
	if names := append(urisOf(leaf), leaf.DNSNames...); len(names) > 0 {
		return names[0]
	}
	return ""
}

// subjectOf returns a certificate's subject as in RFC 2253, with the attributes in the order that Kafka shows. A
// separator within a value is escaped in hexadecimal, so that a pattern with "*" cannot take it for a real one.
func subjectOf(c *x509.Certificate) string {
	var names pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &names); err != nil {
		return ""
	}
	return strings.NewReplacer(`\\`, `\\`, `\,`, `\2C`, `\+`, `\2B`).Replace(names.String())
}

// commonName returns nothing if the subject has several, because the CA may have checked only one of them.
func commonName(c *x509.Certificate) []string {
	count := 0
	for _, attribute := range c.Subject.Names {
		if attribute.Type.Equal(asn1.ObjectIdentifier{2, 5, 4, 3}) {
			count++
		}
	}
	if count != 1 {
		return nil
	}
	return []string{c.Subject.CommonName}
}

func urisOf(c *x509.Certificate) (uris []string) {
	for _, uri := range c.URIs {
		uris = append(uris, uri.String())
	}
	return uris
}
