package clientconfig

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"testing"
)

// Each case fails with advice, and connects after the lines that follow the advice are added.
func TestAdviceLeadsToAConnection(t *testing.T) {
	p := writeStores(t)
	other := issue("other", nil)
	write(t, "other.pem", other.keyPEM()+other.certificatePEM())
	secure := p.serverConfig(p.broker, tls.NoClientCert)
	misnamed := p.serverConfig(issue("elsewhere", p.intermediate), tls.NoClientCert)
	mutual := p.serverConfig(p.broker, tls.RequireAndVerifyClientCert)
	mutual12 := mutual.Clone()
	mutual12.MaxVersion = tls.VersionTLS12
	picky := p.serverConfig(p.broker, tls.RequireAnyClientCert)
	picky.ClientCAs = nil
	picky.VerifyConnection = func(state tls.ConnectionState) error {
		return checkChain(state.PeerCertificates, mutual.ClientCAs)
	}
	const (
		ssl         = "security.protocol=SSL\n" + trustPEM
		login       = "sasl.mechanism=PLAIN\n" + alice
		noNameCheck = "ssl.endpoint.identification.algorithm=\n"
	)
	for _, c := range []struct {
		name              string
		broker            broker
		file, advice, fix string
	}{
		{"TLS to a plaintext port", broker{}, ssl, "set security.protocol=PLAINTEXT", "security.protocol=PLAINTEXT"},
		{"plaintext to a TLS port", broker{tls: secure}, "", "set security.protocol=SSL", ssl},
		{"plaintext login to a TLS port", broker{secure, "PLAIN", secret}, saslPlain + alice, "set security.protocol=SASL_SSL", trustPEM + "security.protocol=SASL_SSL"},
		{"no login", broker{nil, "PLAIN", secret}, "", "set security.protocol=SASL_PLAINTEXT", saslPlain + alice},
		{"no login with TLS", broker{secure, "PLAIN", secret}, ssl, "set security.protocol=SASL_SSL", login + "security.protocol=SASL_SSL"},
		{"login that is not expected", broker{}, saslPlain + alice, "set security.protocol=PLAINTEXT", "security.protocol=PLAINTEXT"},
		{"wrong password", broker{nil, "PLAIN", "p"}, saslPlain + alice, "refused the user name or the password", "sasl.password=p"},
		{"wrong SCRAM password", broker{nil, "SCRAM-SHA-256", "p"}, saslPlain + alice + "sasl.mechanism=SCRAM-SHA-256", "refused the user name", "sasl.password=p"},
		{"wrong mechanism", broker{nil, "SCRAM-SHA-512", secret}, saslPlain + alice, "Set sasl.mechanism", "sasl.mechanism=SCRAM-SHA-512"},
		{"unknown CA", broker{tls: secure}, "security.protocol=SSL", `"CN=root" with ssl.truststore.location or ssl.ca.location`, trustPEM},
		{"unknown CA without the check of the name", broker{tls: misnamed}, ssl + noNameCheck + "ssl.ca.location=other.pem", "not trusted", trustPEM},
		{"verification turned off", broker{tls: misnamed}, "security.protocol=SSL\nssl.endpoint.identification.algorithm=none", "not trusted", "enable.ssl.certificate.verification=false"},
		{"wrong host name", broker{tls: misnamed}, ssl, "set ssl.endpoint.identification.algorithm=", noNameCheck},
		{"no client certificate", broker{tls: mutual}, ssl, "asks for a client certificate. Give one", identityPEM},
		{"no client certificate in TLS 1.2", broker{tls: mutual12}, ssl, "asks for a client certificate. Give one", identityPEM},
		{"client certificate of another CA", broker{tls: mutual}, ssl + "ssl.key.location=other.pem", "from another CA", identityPEM},
		{"refused client certificate", broker{tls: picky}, ssl + "ssl.key.location=other.pem", "refused the client certificate", identityPEM},
	} {
		t.Run(c.name, func(t *testing.T) {
			checkError(t, c.broker.connect(t, mustLoad(t, c.file)), c.advice)
			if err := c.broker.connect(t, mustLoad(t, c.file, c.fix)); err != nil {
				t.Errorf("connecting failed after following the advice: %v", err)
			}
		})
	}
}

func TestExplainKeepsTheError(t *testing.T) {
	for _, err := range []error{nil, context.Canceled} {
		if got := (Config{}).Explain(err); got != err {
			t.Errorf("explaining %v = %v, want the same error", err, got)
		}
	}
	if got := (Config{}).Explain(io.EOF); !errors.Is(got, io.EOF) {
		t.Errorf("explaining EOF = %v, want an error that wraps it", got)
	}
}
