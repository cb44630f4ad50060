package clientconfig

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"sync/atomic"
)

// handshakes records what brokers did in TLS handshakes. A broker that dislikes a client often just
// closes the connection, and only these facts then tell the causes apart.
type handshakes struct {
	brokerSpokeTLS     atomic.Bool
	certificateSent    atomic.Bool
	certificateMissing atomic.Bool // A broker asked for a certificate, and the client had none that fits.
}

// verification is how much of a broker's certificate is checked.
type verification int

const (
	verifyChainAndName verification = iota
	verifyChain
	verifyNothing
)

func loadTransport(file properties) (*transport, error) {
	level, err := parseVerification(file)
	if err != nil {
		return nil, err
	}
	var roots *x509.CertPool
	if level != verifyNothing {
		roots, err = loadRoots(file)
		if err != nil {
			return nil, err
		}
	}
	identities, err := loadIdentities(file)
	if err != nil {
		return nil, err
	}
	t := &transport{}
	t.config = &tls.Config{
		MinVersion:   tls.VersionTLS12,
		RootCAs:      roots,
		Certificates: identities,
		// Go can only turn off both checks, so VerifyConnection does that of the chain.
		InsecureSkipVerify:   level != verifyChainAndName,
		GetClientCertificate: t.chooseCertificate,
		VerifyConnection: func(state tls.ConnectionState) error {
			t.seen.brokerSpokeTLS.Store(true)
			if level != verifyChain {
				return nil
			}
			return checkChain(state.PeerCertificates, roots)
		},
	}
	return t, nil
}

func parseVerification(file properties) (verification, error) {
	enabled := file.get(keyVerification)
	switch strings.ToLower(enabled.value) {
	case "false", "f", "0":
		return verifyNothing, nil
	case "", "true", "t", "1":
	default:
		return 0, enabled.invalid("true or false")
	}
	algorithm := file.get(keyNameCheck)
	if algorithm.line == 0 {
		return verifyChainAndName, nil
	}
	switch strings.ToLower(algorithm.value) {
	case "https":
		return verifyChainAndName, nil
	case "", "none":
		return verifyChain, nil
	}
	return 0, algorithm.invalid("https, none or nothing")
}

// checkChain checks that a trusted CA issued a broker's certificate, for whichever name.
func checkChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: poolOf(chain[1:])})
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// chooseCertificate returns the first certificate that a broker accepts. Like Java's client, it sends
// none if none fits, because the broker may not require one.
func (t *transport) chooseCertificate(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	for _, certificate := range t.config.Certificates {
		if request.SupportsCertificate(&certificate) == nil {
			t.seen.certificateSent.Store(true)
			return &certificate, nil
		}
	}
	t.seen.certificateMissing.Store(true)
	return &tls.Certificate{}, nil
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return pool
}
