package certstest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// Certificate is a certificate with its key, and the chain up to its root, which it leaves out.
type Certificate struct {
	tls.Certificate
	t testing.TB
}

// NewCA returns a self-signed CA.
func NewCA(t testing.TB, name string) *Certificate {
	return (&Certificate{t: t}).IssueCA(name)
}

// IssueCA returns an intermediate CA.
func (ca *Certificate) IssueCA(name string) *Certificate {
	return ca.Issue(x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
}

// IssueBroker returns a certificate that names every broker, and the hosts.
func (ca *Certificate) IssueBroker(hosts ...net.IP) *Certificate {
	return ca.Issue(x509.Certificate{
		Subject: pkix.Name{CommonName: "broker"}, IPAddresses: hosts, URIs: []*url.URL{{Scheme: "varve", Host: "broker", Path: "/*"}},
	})
}

// Issue signs a certificate with a new key. It is valid for a year unless the template has an expiry.
func (ca *Certificate) Issue(template x509.Certificate) *Certificate {
	ca.t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	ca.must(err)
	template.NotBefore = time.Now().Add(-time.Hour)
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Now().AddDate(1, 0, 0)
	}
	parent, signer, issuers := ca.Leaf, ca.PrivateKey, ca.Certificate.Certificate
	if parent == nil {
		parent, signer = &template, private
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, parent, public, signer)
	ca.must(err)
	issued := &Certificate{t: ca.t, Certificate: tls.Certificate{PrivateKey: private}}
	issued.Leaf, err = x509.ParseCertificate(der)
	ca.must(err)
	if ca.Leaf != nil {
		issued.Certificate.Certificate = slices.Concat([][]byte{der}, issuers)
	}
	return issued
}

// WriteCAs writes some certificates to a file, without their issuers.
func WriteCAs(path string, cas ...*Certificate) {
	var ders [][]byte
	for _, ca := range cas {
		ders = append(ders, ca.Leaf.Raw)
	}
	cas[0].write(path, "CERTIFICATE", ders...)
}

// BrokerDir writes a broker's certificate and its CA to a new directory, for --certs-dir.
func BrokerDir(broker, ca *Certificate) string {
	dir := broker.t.TempDir()
	key, err := x509.MarshalPKCS8PrivateKey(broker.PrivateKey)
	broker.must(err)
	broker.write(filepath.Join(dir, "tls.key"), "PRIVATE KEY", key)
	broker.write(filepath.Join(dir, "tls.crt"), "CERTIFICATE", broker.Certificate.Certificate...)
	WriteCAs(filepath.Join(dir, "ca.crt"), ca)
	return dir
}

func (ca *Certificate) write(path, kind string, blocks ...[]byte) {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
	}
	ca.must(os.WriteFile(path, text, 0o600))
}

func (ca *Certificate) must(err error) {
	ca.t.Helper()
	if err != nil {
		ca.t.Fatal(err)
	}
}
