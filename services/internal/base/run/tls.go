package run

import (
	"errors"
	"strings"

	"github.com/spf13/pflag"
)

// TLS says how a server encrypts its connections. The zero value is plaintext.
type TLS struct {
	Dir        string // holds the broker's certificate, its key and the CAs
	Cert, Key  string // the certificate for clients, if it is not the broker's
	Proxy      bool   // A proxy ends the clients' TLS.
	Permissive bool   // Plaintext and requests without a token are still accepted.
}

func (t *TLS) bind(flags *pflag.FlagSet) {
	flags.StringVar(&t.Dir, "certs-dir", "", "directory with ca.crt and this broker's tls.crt and tls.key, which are reloaded when they change; turns on TLS for clients and mutual TLS for brokers and the catalog")
	flags.StringVar(&t.Cert, "tls-cert", "", "PEM file with the certificate to show to clients (default: the broker's certificate)")
	flags.StringVar(&t.Key, "tls-key", "", "PEM file with the key of --tls-cert")
	flags.BoolVar(&t.Proxy, "tls-proxy", false, "accept plaintext from clients, because a proxy ends their TLS; brokers still use --certs-dir")
	flags.BoolVar(&t.Permissive, "permissive", false, "accept plaintext beside TLS, and give full access to requests without a token, while a running cluster moves to TLS and tokens")
	MarkPaths(flags, "certs-dir", "tls-cert", "tls-key")
}

// Enabled reports whether clients use TLS, to this server or to a proxy.
func (t *TLS) Enabled() bool { return t.Dir != "" || t.Cert != "" || t.Proxy }

// Required reports whether the server refuses clients that do not speak TLS.
func (t *TLS) Required() bool { return t.Enabled() && !t.Proxy && !t.Permissive }

func (c *Config) validateTLS() error {
	switch t := c.TLS; {
	case (t.Cert == "") != (t.Key == ""):
		return errors.New("--tls-cert and --tls-key must be given together")
	case t.Permissive && !t.Enabled():
		return errors.New("--permissive is for the move to TLS: add --certs-dir")
	case t.Dir == "" && t.Enabled() && c.Clustered():
		return errors.New("--tls-cert and --tls-proxy secure only the connections of clients: a broker of a cluster also needs --certs-dir")
	}
	return nil
}

// defaultAuth turns tokens on together with TLS.
func (c *Config) defaultAuth() AuthMode {
	switch {
	case c.TLS.Permissive:
		return AuthOptional
	case c.TLS.Enabled():
		return AuthRequired
	}
	return AuthOff
}

// MayExpose reports whether the server may listen on addresses other than loopback: either every
// caller must use TLS and prove who it is, or the operator has accepted the risk.
func (c *Config) MayExpose() bool {
	return c.Insecure || c.TLS.Enabled() && !c.TLS.Permissive && c.AuthMode() == AuthRequired
}

// WithScheme returns an advertised address in the form in which the broker registers it. Clients
// take an address without a scheme for plaintext.
func (c *Config) WithScheme(advertised string) string {
	if !c.TLS.Required() {
		return advertised
	}
	return "https://" + strings.TrimPrefix(strings.TrimPrefix(advertised, "http://"), "https://")
}
