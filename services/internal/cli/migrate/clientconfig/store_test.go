package clientconfig

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

const (
	trustPEM      = "ssl.ca.location=ca.pem\n"
	identityPEM   = "ssl.certificate.location=chain.pem\nssl.key.location=key.pem\n"
	storePassword = "ssl.keystore.password=" + secret + "\n"
	keyPassword   = "ssl.key.password=" + secret + "\n"
	trustPassword = "ssl.truststore.password=" + secret + "\n"
)

// writeStores moves to a new directory, and writes the client's files there in every format.
func writeStores(t *testing.T) pki {
	t.Chdir(t.TempDir())
	p := newPKI()
	if err := os.MkdirAll("cas/..data", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, "cas/1a2b3c4d.0", p.root.certificatePEM())
	write(t, "cas/README", "These are the CAs.")
	write(t, "ca.pem", p.root.certificatePEM())
	write(t, "ca.der", p.root.certificate.Raw)
	write(t, "chain.pem", p.clientChainPEM())
	write(t, "key.pem", p.client.keyPEM())
	write(t, "key.der", p.client.keyDER())
	write(t, "both.pem", "Bag Attributes\r\n"+p.intermediate.certificatePEM()+p.client.keyPEM()+p.client.certificatePEM())
	write(t, "encrypted.pem", encodePEM("ENCRYPTED PRIVATE KEY", must(pkcs8.MarshalPrivateKey(p.client.key, []byte(secret), nil))))
	//nolint:staticcheck // Users have keys in this format.
	traditional := must(x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY", must(x509.MarshalECPrivateKey(p.client.key)), []byte(secret), x509.PEMCipher3DES))
	write(t, "traditional.pem", pem.EncodeToMemory(traditional))
	issuers := []*x509.Certificate{p.root.certificate, p.intermediate.certificate}
	write(t, "key.p12", must(pkcs12.Modern2023.Encode(p.client.key, p.client.certificate, issuers, secret)))
	write(t, "old.p12", must(pkcs12.LegacyRC2.Encode(p.client.key, p.client.certificate, issuers, secret)))
	write(t, "trust.p12", must(pkcs12.Modern2023.EncodeTrustStore(issuers[:1], secret)))
	write(t, "trust.jks", p.jks(t, secret, ""))
	write(t, "key.jks", p.jks(t, secret, secret))
	write(t, "two-passwords.jks", p.jks(t, secret, secret+"\xe9"))
	return p
}

func TestEveryFormatPassesAMutualHandshake(t *testing.T) {
	p := writeStores(t)
	continued := func(text string) string { return strings.ReplaceAll(strings.TrimSpace(text), "\n", " \\\n  ") + "\n" }
	escaped := func(text string) string { return strings.ReplaceAll(text, "\n", `\n`) + "\n" }
	for name, file := range map[string]string{
		"PEM files":             trustPEM + identityPEM,
		"DER files":             "ssl.ca.location=ca.der\nssl.certificate.location=chain.pem\nssl.key.location=key.der",
		"directory of CAs":      "ssl.ca.location=cas\n" + identityPEM,
		"one file for both":     trustPEM + "ssl.certificate.location=both.pem",
		"PEM stores":            "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\nssl.keystore.type=PEM\nssl.keystore.location=both.pem",
		"encrypted key":         trustPEM + identityPEM + keyPassword + "ssl.key.location=encrypted.pem",
		"traditional key":       trustPEM + identityPEM + keyPassword + "ssl.key.location=traditional.pem",
		"PKCS12":                trustPassword + storePassword + "ssl.truststore.location=trust.p12\nssl.keystore.location=key.p12",
		"old PKCS12":            trustPEM + storePassword + "ssl.keystore.location=old.p12",
		"one PKCS12 for both":   trustPassword + storePassword + "ssl.truststore.location=key.p12\nssl.keystore.location=key.p12",
		"JKS with wrong type":   trustPassword + storePassword + "ssl.truststore.location=trust.jks\nssl.keystore.location=key.jks\nssl.keystore.type=PKCS12",
		"JKS without password":  identityPEM + "ssl.truststore.location=key.jks",
		"JKS with key password": trustPEM + storePassword + "ssl.keystore.location=two-passwords.jks\nssl.key.password=" + secret + "é",
		"inline in Java": "ssl.truststore.certificates=" + continued(p.root.certificatePEM()) +
			"ssl.keystore.certificate.chain=\\\n" + continued(p.clientChainPEM()) + "ssl.keystore.key=" + escaped(p.client.keyPEM()),
		"inline in librdkafka": "ssl.ca.pem=" + escaped(p.root.certificatePEM()) +
			"ssl.certificate.pem=" + p.clientChainPEM() + "ssl.key.pem=" + strings.ReplaceAll(p.client.keyPEM(), "\n", ""),
	} {
		t.Run(name, func(t *testing.T) {
			config := mustLoad(t, file, "security.protocol=ssl")
			if len(config.Ignored) > 0 {
				t.Errorf("ignored keys = %q, want none", config.Ignored)
			}
			if err := (broker{tls: p.serverConfig(p.broker, tls.RequireAndVerifyClientCert)}).connect(t, config); err != nil {
				t.Errorf("connecting failed: %v", err)
			}
		})
	}
}

func TestRefusedStores(t *testing.T) {
	p := writeStores(t)
	jks := p.jks(t, secret, secret)
	write(t, "cut.jks", jks[:len(jks)/2])
	write(t, "base64.jks", base64.StdEncoding.EncodeToString(jks))
	write(t, "other.pem", p.broker.keyPEM())
	write(t, "damaged.pem", strings.Replace(p.client.keyPEM(), "\nM", "\n?", 1))
	write(t, "no-key.pem", encodePEM("PRIVATE KEY", []byte(secret)))
	write(t, "it's.jceks", jceksMagic)
	const wrong = "password=not-" + secret + "\n"
	for _, c := range []struct{ file, want string }{
		{"ssl.keystore." + wrong + "ssl.keystore.location=key.p12", "key.p12 does not open with the password of ssl.keystore.password on line 1"},
		{"ssl.keystore." + wrong + "ssl.keystore.location=key.jks", "key.jks does not open with the password of ssl.keystore.password"},
		{"ssl.truststore." + wrong + "ssl.truststore.location=trust.jks", "does not open with the password of ssl.truststore.password"},
		{"ssl.truststore.location=trust.p12", "needs a password: set ssl.truststore.password"},
		{storePassword + "ssl.keystore.location=two-passwords.jks", `the key "client" in two-passwords.jks needs a password: set ssl.key.password`},
		{"ssl.key.location=encrypted.pem", "needs a password: set ssl.key.password"},
		{"ssl.key." + wrong + "ssl.key.location=encrypted.pem", "does not open with the password of ssl.key.password"},
		{"ssl.key." + wrong + "ssl.key.location=traditional.pem", "does not open with the password of ssl.key.password"},
		{storePassword + "ssl.keystore.location=cut.jks", "damaged JKS file"},
		{storePassword + "ssl.keystore.location=base64.jks", "decode it"},
		{storePassword + "ssl.keystore.location=trust.jks", "no private key was found"},
		{storePassword + "ssl.keystore.location=it's.jceks", `keytool -importkeystore -srckeystore 'it'\''s.jceks' -srcstoretype JCEKS`},
		{storePassword + "ssl.keystore.location=ca.der\nssl.keystore.type=BCFKS", "-srcstoretype BCFKS"},
		{"ssl.certificate.location=chain.pem", "no private key was found"},
		{"ssl.key.location=key.pem", "no certificate belongs to the private key"},
		{identityPEM + "ssl.key.location=other.pem", "no certificate belongs to the private key"},
		{"ssl.key.location=damaged.pem", "not valid base64"},
		{"ssl.key.location=no-key.pem", "the private key is damaged"},
		{"ssl.ca.location=key.pem", "no certificate was found"},
	} {
		t.Run(c.want, func(t *testing.T) {
			_, err := load(t, c.file, "security.protocol=SSL")
			checkError(t, err, c.want)
		})
	}
}

// A damaged store is read or refused, and its error has no password.
func FuzzStore(f *testing.F) {
	p := newPKI()
	f.Add(p.jks(f, secret, secret))
	f.Add([]byte(p.client.keyPEM() + p.clientChainPEM()))
	f.Add(must(pkcs12.Passwordless.Encode(p.client.key, p.client.certificate, nil, "")))
	f.Add(p.root.certificate.Raw)
	f.Fuzz(func(t *testing.T, data []byte) {
		// The store has no password, so that a JKS file is read although its checksum is wrong.
		for _, password := range []string{"", secret} {
			content, err := store{withKeys: true, keyPassword: setting{key: keyKeyPassword, value: password}}.decode(data)
			if err != nil && !strings.Contains(string(data), secret) {
				checkError(t, err, "")
			}
			if got := len(identitiesOf(content)); got > len(content.keys) {
				t.Fatalf("there are %d identities, want at most one for each of %d keys", got, len(content.keys))
			}
		}
	})
}
