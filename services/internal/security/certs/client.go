package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file has the CAs of the clients that log in by certificate, and keeps those clients apart from brokers.

func (s *Source) parseClientCAs(files []file, _ time.Time) (*credentials, error) {
	cas, err := parseCertificates(files[0].path, files[0].text)
	if err != nil {
		return nil, err
	}
	c := &credentials{files: files, chain: cas, cas: cas, pool: poolOf(cas), caExpiry: firstExpiry(cas)}
	return c, checkUnrelated(s.broker.loaded(), c)
}

func firstExpiry(chain []*x509.Certificate) time.Time {
	return slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// checkUnrelated returns an error if one of the clients' CAs has the key of a broker's certificate or CA, signs
// it, or is signed by it. Either argument may be nil.
func checkUnrelated(broker, clients *credentials) error {
	if broker == nil || clients == nil {
		return nil
	}
	for _, theirs := range clients.cas {
		for _, ours := range slices.Concat(broker.cas, broker.chain) {
			var relation string
			switch {
			case bytes.Equal(theirs.RawSubjectPublicKeyInfo, ours.RawSubjectPublicKeyInfo):
				relation = "has the same key as"
			case signs(ours, theirs):
				relation = "is signed by"
			case signs(theirs, ours):
				relation = "signs"
			default:
				continue
			}
			return fmt.Errorf("the clients' CA %q in %s %s %q of the brokers: use a separate CA for clients",
				theirs.Subject, clients.files[0].path, relation, ours.Subject)
		}
	}
	return nil
}

func signs(issuer, c *x509.Certificate) bool {
	return issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// refuseClient returns an error if a chain that is presented as a broker's is also under the clients' CAs. The
// files cannot show that if they lack an intermediate certificate between the two CAs.
func (s *Source) refuseClient(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) error {
	clients := s.clients.loaded()
	if clients == nil {
		return nil
	}
	if paths, _ := pathsTo(clients.pool, chain, usage, now); len(paths) > 0 { // The error only says that there is none.
		return errors.New("the certificate is from a CA of --kafka-client-ca, so it cannot be a broker's")
	}
	return nil
}

// AskClients makes a port ask for a client's certificate, if there are CAs for clients. The handshake
// succeeds with any certificate or none, because the client may go on to present a token. It proves only
// that the client has the key: the caller must pass the chain to [Source.VerifyClient].
func (s *Source) AskClients(config *tls.Config) {
	if s.clients == nil {
		return
	}
	config.ClientAuth = tls.RequestClientCert
	base := config.Clone()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := base.Clone()
		current.ClientCAs = s.clients.loaded().pool // Clients choose their certificate by the names of the CAs.
		return current, nil
	}
}

// ClientChain is the verified chain of a client.
type ClientChain struct {
	Leaf, CA *x509.Certificate
	Expires  time.Time // The first expiry of the certificates from Leaf to CA.
}

// VerifyClient checks a chain against the current CAs of clients.
func (s *Source) VerifyClient(chain []*x509.Certificate, now time.Time) (best ClientChain, _ error) {
	paths, err := pathsTo(s.clients.loaded().pool, chain, x509.ExtKeyUsageClientAuth, now)
	if err != nil {
		return best, err
	}
	if len(brokersOf(chain[0])) > 0 {
		return best, errors.New("it names a broker")
	}
	for _, path := range paths {
		if expires := firstExpiry(path); expires.After(best.Expires) {
			best = ClientChain{Leaf: path[0], CA: path[len(path)-1], Expires: expires}
		}
	}
	return best, nil
}

// ClientVersion returns a number that changes when the CAs of clients change.
func (s *Source) ClientVersion() uint64 { return s.clients.loads.Load() }
