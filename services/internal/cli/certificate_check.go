package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
)

// checkCertificates fails if TLS fails with every server for a reason that no retry changes. The SDK
// would go on trying, because one broker's certificate may be corrected while a program runs.
func checkCertificates(ctx context.Context, servers string, config *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, serverGrace)
	defer cancel()
	addresses := strings.Split(servers, ",")
	failures := make([]error, len(addresses))
	var dialers sync.WaitGroup
	for i, address := range addresses {
		dialers.Go(func() {
			if failures[i] = certificateFault(ctx, strings.TrimSpace(address), config); failures[i] == nil {
				cancel()
			}
		})
	}
	dialers.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return failures[0]
}

// certificateFault returns nil unless a handshake shows such a fault.
func certificateFault(ctx context.Context, address string, config *tls.Config) error {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" {
		return nil
	}
	if proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: u}); proxy != nil {
		return nil
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	switch {
	case err == nil:
		_ = conn.Close() // Nothing was sent.
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%s: %w: give the cluster's ca.crt with --ca", u.Host, err)
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("%s: %w: give --server a name that the certificate has", u.Host, err)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%s: %w: check this machine's clock, or renew the certificate", u.Host, err)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%s does not use TLS: leave out --ca and https://", u.Host)
	}
	return nil
}
