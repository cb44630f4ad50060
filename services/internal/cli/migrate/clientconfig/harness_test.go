package clientconfig

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

// secret is part of every password of the tests, so that they can look for it in errors.
const secret = "hunter22"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// party is a certificate with its key.
type party struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// issue returns a party that can also issue certificates. Without an issuer it signs its own.
func issue(name string, issuer *party, addresses ...net.IP) *party {
	p := &party{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	p.certificate = &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           addresses,
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	if issuer == nil {
		issuer = p
	}
	der := must(x509.CreateCertificate(rand.Reader, p.certificate, issuer.certificate, p.key.Public(), issuer.key))
	p.certificate = must(x509.ParseCertificate(der))
	return p
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func (p *party) keyDER() []byte         { return must(x509.MarshalPKCS8PrivateKey(p.key)) }
func (p *party) keyPEM() string         { return encodePEM("PRIVATE KEY", p.keyDER()) }
func (p *party) certificatePEM() string { return encodePEM("CERTIFICATE", p.certificate.Raw) }

// pki is the certificates of a cluster. An intermediate CA issues those of the broker and the client.
type pki struct {
	root, intermediate, broker, client *party
}

func newPKI() pki {
	root := issue("root", nil)
	intermediate := issue("intermediate", root)
	return pki{root, intermediate, issue("broker", intermediate, net.IPv4(127, 0, 0, 1)), issue("client", intermediate)}
}

func (p pki) clientChainPEM() string {
	return p.client.certificatePEM() + p.intermediate.certificatePEM()
}

func (p pki) serverConfig(broker *party, clients tls.ClientAuthType) *tls.Config {
	chain := [][]byte{broker.certificate.Raw, p.intermediate.certificate.Raw}
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: broker.key}},
		ClientAuth:   clients,
		ClientCAs:    poolOf([]*x509.Certificate{p.root.certificate}),
	}
}

// jks returns a store with the root, and with the client's key unless keyPassword is empty.
func (p pki) jks(t testing.TB, password, keyPassword string) []byte {
	t.Helper()
	certificateOf := func(owner *party) keystore.Certificate {
		return keystore.Certificate{Type: "X.509", Content: owner.certificate.Raw}
	}
	entries := keystore.New()
	if err := entries.SetTrustedCertificateEntry("root", keystore.TrustedCertificateEntry{Certificate: certificateOf(p.root)}); err != nil {
		t.Fatal(err)
	}
	if keyPassword != "" {
		chain := []keystore.Certificate{certificateOf(p.client), certificateOf(p.intermediate)}
		entry := keystore.PrivateKeyEntry{PrivateKey: p.client.keyDER(), CertificateChain: chain}
		if err := entries.SetPrivateKeyEntry("client", entry, []byte(keyPassword)); err != nil {
			t.Fatal(err)
		}
	}
	var file bytes.Buffer
	if err := entries.Store(&file, []byte(password)); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func write[T string | []byte](t *testing.T, name string, content T) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// load loads a file with the lines. The test must have moved to a directory of its own.
func load(t *testing.T, lines ...string) (Config, error) {
	t.Helper()
	write(t, "client.properties", strings.Join(lines, "\n"))
	return Load("client.properties")
}

func mustLoad(t *testing.T, lines ...string) Config {
	t.Helper()
	config, err := load(t, lines...)
	if err != nil {
		t.Fatalf("loading the file: %v", err)
	}
	return config
}

// checkError checks that an error has some words, and no password.
func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil {
		t.Fatalf("there is no error, want one with %q", want)
	}
	if !strings.Contains(err.Error(), want) {
		t.Errorf("error = %q, want one with %q", err, want)
	}
	if strings.Contains(err.Error(), secret) {
		t.Errorf("error = %q, want one without the password", err)
	}
}
