package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/sdk/textfile"
)

// The names of the files in a broker's directory. They are those of cert-manager.
const (
	CAFile   = "ca.crt"
	CertFile = "tls.crt"
	KeyFile  = "tls.key"
)

// anyBroker is the name in a certificate that is valid for every broker.
const anyBroker = "*"

func brokerURI(name string) *url.URL {
	return &url.URL{Scheme: "varve", Host: "broker", Path: "/" + name, RawPath: "/" + name}
}

// brokersOf returns the brokers that a certificate names.
func brokersOf(c *x509.Certificate) (names []string) {
	for _, u := range c.URIs {
		if name, ok := strings.CutPrefix(u.Path, "/"); ok && name != "" && u.Scheme == "varve" && u.Host == "broker" {
			names = append(names, name)
		}
	}
	return names
}

// checkName returns an error unless a certificate names the broker. An empty name accepts any broker.
func checkName(c *x509.Certificate, broker string) error {
	names := brokersOf(c)
	switch {
	case len(names) == 0:
		return errors.New("the certificate names no broker: it needs a URI of the form varve://broker/NAME among its subject alternative names")
	case broker != "" && !slices.Contains(names, broker) && !slices.Contains(names, anyBroker):
		return fmt.Errorf("the certificate is for broker %.200s, not for %.200s", strings.Join(names, ", "), broker)
	}
	return nil
}

// verify checks that a chain leads to one of the CAs and names the broker. It returns the time
// until which the chain's issuers are valid.
func verify(chain []*x509.Certificate, cas *x509.CertPool, broker string, usage x509.ExtKeyUsage, now time.Time) (until time.Time, err error) {
	paths, err := pathsTo(cas, chain, usage, now)
	if err != nil {
		return until, err
	}
	for _, path := range paths {
		issuers := path[min(1, len(path)-1):]
		first := slices.MinFunc(issuers, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(until) {
			until = first.NotAfter
		}
	}
	return until, checkName(chain[0], broker)
}

// pathsTo returns the valid paths from the first certificate of a chain to one of the CAs.
func pathsTo(cas *x509.CertPool, chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("no certificate was presented")
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: cas, Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: now})
}

// readCertificates reads a PEM file. Unlike the standard library it refuses a file of which only
// a part is valid, as a half-written one is.
func readCertificates(path string) ([]*x509.Certificate, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	return parseCertificates(path, text)
}

func parseCertificates(path string, text []byte) (all []*x509.Certificate, err error) {
	blocks, rest := 0, text
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if blocks++; block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, c)
	}
	if blocks != bytes.Count(text, []byte("-----BEGIN")) || bytes.HasPrefix(bytes.TrimSpace(rest), []byte("-")) {
		return nil, fmt.Errorf("%s is incomplete or damaged", path)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM format", path)
	}
	return all, nil
}

func poolOf(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range cas {
		pool.AddCert(c)
	}
	return pool
}

// file is the content of a file at one moment.
type file struct {
	path string
	text []byte
}

func readFiles(paths ...string) ([]file, error) {
	files := make([]file, len(paths))
	for i, path := range paths {
		text, err := textfile.Read(path)
		if err != nil {
			return nil, err
		}
		files[i] = file{path, text}
	}
	return files, nil
}

// credentials are a certificate with its key and, for a broker, the CAs. They never change.
type credentials struct {
	files []file // the certificate, the key and, for a broker, the CAs
	pair  tls.Certificate
	chain []*x509.Certificate

	cas      []*x509.Certificate
	pool     *x509.CertPool
	caExpiry time.Time
}

func (c *credentials) madeFrom(files []file) bool {
	return c != nil && slices.EqualFunc(c.files, files, func(a, b file) bool { return bytes.Equal(a.text, b.text) })
}

// parsePair checks that the first two files are a valid certificate and its key.
func parsePair(files []file, now time.Time) (c *credentials, err error) {
	cert, key := files[0], files[1]
	c = &credentials{files: files}
	if c.chain, err = parseCertificates(cert.path, cert.text); err != nil {
		return nil, err
	}
	if c.pair, err = tls.X509KeyPair(cert.text, key.text); err != nil {
		return nil, fmt.Errorf("%s is not the key of %s: %w", key.path, cert.path, err)
	}
	switch leaf := c.chain[0]; {
	case now.After(leaf.NotAfter):
		return nil, fmt.Errorf("%s expired on %s: renew it", cert.path, leaf.NotAfter.Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return nil, fmt.Errorf("%s is not valid before %s: check this machine's clock", cert.path, leaf.NotBefore.Format(time.RFC3339))
	}
	return c, nil
}

// parseBroker checks that a broker with the same CAs would accept the certificate at both ends
// of a connection.
func parseBroker(files []file, broker string, now time.Time) (*credentials, error) {
	c, err := parsePair(files, now)
	if err != nil {
		return nil, err
	}
	cert, ca := files[0], files[2]
	if c.cas, err = parseCertificates(ca.path, ca.text); err != nil {
		return nil, err
	}
	if err := checkName(c.chain[0], broker); err != nil {
		return nil, fmt.Errorf("%s: %w", cert.path, err)
	}
	c.pool = poolOf(c.cas)
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if c.caExpiry, err = verify(c.chain, c.pool, broker, usage, now); err != nil {
			return nil, fmt.Errorf("%s must be issued by a CA in %s, for both server and client authentication: %w", cert.path, ca.path, err)
		}
	}
	return c, nil
}
