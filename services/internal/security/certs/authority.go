package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/varve-io/varve/sdk/textfile"
)

const (
	// caKeyFile holds the key of the CA that signs new certificates. No broker needs it.
	caKeyFile = "ca.key"
	// backdate lets machines whose clocks are behind accept a new certificate.
	backdate = time.Hour
)

// Authority is a directory with a CA and the certificates that it has issued:
//
//	ca.crt, ca.key                  the trusted CAs, and the key of the one that signs
//	NAME/{ca.crt,tls.crt,tls.key}   everything that one broker needs
//
// Each file is replaced atomically, in an order that leaves the directory usable after a crash.
type Authority struct {
	dir     string
	trusted []*x509.Certificate
	signer  *x509.Certificate
	key     crypto.Signer
}

// NewAuthority creates a CA in a directory that has none.
func NewAuthority(dir string, validFor time.Duration) (*Authority, error) {
	if exists(filepath.Join(dir, CAFile)) || exists(filepath.Join(dir, caKeyFile)) {
		return nil, fmt.Errorf("%s already holds a CA: use \"varve cert add\" for more brokers, or choose another directory", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if names, err := issuedIn(dir); err != nil {
		return nil, err
	} else if len(names) > 0 {
		return nil, fmt.Errorf("%s already holds the certificate %s of another CA: choose another directory", dir, filepath.Join(names[0], CertFile))
	}
	a := &Authority{dir: dir}
	return a, a.addCA(validFor)
}

// OpenAuthority opens the CA in a directory.
func OpenAuthority(dir string) (*Authority, error) {
	keyPath := filepath.Join(dir, caKeyFile)
	text, err := textfile.Read(keyPath)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s has no %s: give the directory that \"varve cert init\" created", dir, caKeyFile)
	} else if err != nil {
		return nil, err
	}
	a := &Authority{dir: dir}
	if block, _ := pem.Decode(text); block != nil {
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // A failure leaves a.key nil.
		a.key, _ = key.(crypto.Signer)
	}
	if a.key == nil {
		return nil, fmt.Errorf("%s is not a private key in PKCS #8 PEM format", keyPath)
	}
	if a.trusted, err = readCertificates(filepath.Join(dir, CAFile)); err != nil {
		return nil, err
	}
	public, err := x509.MarshalPKIXPublicKey(a.key.Public())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keyPath, err)
	}
	i := slices.IndexFunc(a.trusted, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubjectPublicKeyInfo, public) })
	if i < 0 {
		return nil, fmt.Errorf("%s is not the key of a CA in %s", keyPath, filepath.Join(dir, CAFile))
	}
	a.signer = a.trusted[i]
	return a, nil
}

// Rotate creates a second CA, which signs from now on, and makes every broker's directory trust both.
func (a *Authority) Rotate(validFor time.Duration) error {
	if len(a.trusted) > 1 {
		return fmt.Errorf("%s already trusts %d CAs: finish that rotation with \"varve cert renew\" and \"varve cert retire-ca\" first", a.dir, len(a.trusted))
	}
	return a.addCA(validFor)
}

func (a *Authority) addCA(validFor time.Duration) error {
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Varve CA " + rand.Text()[:8]},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(validFor),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	key, keyText, err := newKey()
	if err != nil {
		return err
	}
	ca, err := sign(template, template, key.Public(), key)
	if err != nil {
		return err
	}
	if err := a.trust(append(a.trusted, ca)); err != nil {
		return err
	}
	a.signer, a.key = ca, key
	return writeFile(filepath.Join(a.dir, caKeyFile), keyText, 0o600)
}

// Retire stops trusting the CAs that no longer sign. It refuses while a certificate depends on one.
func (a *Authority) Retire() error {
	if len(a.trusted) == 1 {
		return fmt.Errorf("%s trusts only one CA: start a rotation with \"varve cert rotate-ca\"", a.dir)
	}
	names, err := issuedIn(a.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := filepath.Join(a.dir, name, CertFile)
		chain, err := readCertificates(path)
		if err != nil {
			return err
		}
		if chain[0].CheckSignatureFrom(a.signer) != nil {
			return fmt.Errorf("%s is still from the old CA: run \"varve cert renew\" and install the result on the brokers first", path)
		}
	}
	return a.trust([]*x509.Certificate{a.signer})
}

// trust writes the list of CAs to all directories. The top one comes last, so that an
// interrupted command can be repeated.
func (a *Authority) trust(cas []*x509.Certificate) error {
	names, err := issuedIn(a.dir)
	if err != nil {
		return err
	}
	for _, name := range append(names, ".") {
		if err := writeFile(filepath.Join(a.dir, name, CAFile), encode(cas...), 0o644); err != nil {
			return err
		}
	}
	a.trusted = cas
	return nil
}

func newKey() (key crypto.Signer, text []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func sign(template, issuer *x509.Certificate, public crypto.PublicKey, key crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, public, key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func encode(certificates ...*x509.Certificate) (text []byte) {
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// writeFile replaces a file atomically. An existing file keeps its permissions.
func writeFile(path string, text []byte, mode os.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	if old, statErr := os.Stat(path); statErr == nil {
		mode = old.Mode().Perm()
		keepOwner(f, old)
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
