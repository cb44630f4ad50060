package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Certs are a CA and a certificate for each broker, which is valid for 127.0.0.1.
type Certs struct {
	CA      []byte            // The CA's certificate, as PEM.
	Brokers []tls.Certificate // In the order of the brokers.
	Client  *tls.Config       // It trusts only the CA.

	dir string
}

// NewCerts creates certificates in a new directory, with "varve cert init".
func NewCerts(ctx context.Context, varve, dir string, brokers int) (*Certs, error) {
	args := []string{"cert", "init", "--dir", dir}
	for i := range brokers {
		args = append(args, "--broker", Name(i)+"=127.0.0.1")
	}
	if out, err := exec.CommandContext(ctx, varve, args...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("varve cert init: %w: %s", err, out)
	}
	caFile := filepath.Join(dir, "ca.crt")
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	c := &Certs{CA: ca, Client: &tls.Config{RootCAs: x509.NewCertPool()}, dir: dir}
	if !c.Client.RootCAs.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s contains no certificate", caFile)
	}
	for i := range brokers {
		pair, err := tls.LoadX509KeyPair(filepath.Join(c.dirOf(i), "tls.crt"), filepath.Join(c.dirOf(i), "tls.key"))
		if err != nil {
			return nil, fmt.Errorf("load the certificate of %s: %w", Name(i), err)
		}
		c.Brokers = append(c.Brokers, pair)
	}
	return c, nil
}

// dirOf returns the --certs-dir of a broker.
func (c *Certs) dirOf(broker int) string { return filepath.Join(c.dir, Name(broker)) }
