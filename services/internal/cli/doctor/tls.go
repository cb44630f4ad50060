package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs"
	"github.com/varve-io/varve/services/internal/security/clientcert"
)

// checkCertificates loads the certificates as a server would. The later checks connect with them.
func (e *examination) checkCertificates() {
	const check = "configuration"
	cfg, t := e.Config, e.Config.TLS
	if t.Permissive {
		e.add(check, Warning, "Remove it when all brokers and clients use TLS and tokens.", "--permissive accepts plaintext and requests without a token")
	}
	if t.Dir == "" && t.Cert == "" {
		return
	}
	source, err := certs.Load(certs.Options{Dir: t.Dir, Broker: cfg.Broker, Cert: t.Cert, Key: t.Key, ClientCA: cfg.Kafka.ClientCA, Permissive: t.Permissive})
	if err != nil {
		e.add(check, Failed, `Install valid certificates; "varve cert list" shows what a directory holds.`, "%v", err)
		return
	}
	e.certs = source
	if e.Client.TLS == nil && e.Server == "" {
		e.Client.TLS = source.OwnServerConfig()
	}
	for _, c := range source.Expiries() {
		if left := c.At.Sub(e.Now()); left < certs.WarnBefore {
			e.add(check, Warning, `Renew it; see "varve cert --help".`, "%s expires in %s", c.Path, unit.RoundDuration(max(left, 0)))
		} else {
			e.ok(check, "%s is valid until %s", c.Path, c.At.Format(time.DateOnly))
		}
	}
	if rules := cfg.Kafka.ClientRules; rules != "" {
		if _, err := clientcert.New(source, rules, access.CheckRuleScopes); err != nil {
			e.add(check, Failed, "Correct the file. A broker does not start with it.", "%v", err)
		} else {
			e.ok(check, "%s has valid rules for the certificates of Kafka clients", rules)
		}
	}
	if advertised, err := cfg.Advertised(cfg.Listen); err == nil && !t.Proxy {
		u, err := url.Parse("https://" + withoutScheme(advertised))
		if err == nil && u.Hostname() != "" && !net.ParseIP(u.Hostname()).IsUnspecified() && source.ClientFacing().VerifyHostname(u.Hostname()) != nil {
			e.add(check, Warning, "Add the host to the certificate, or change --advertise.", "the certificate that clients are shown does not cover %s, which this broker advertises", u.Hostname())
		}
	}
	if source.Mutual() {
		_, key, _ := source.Files()
		if info, err := os.Stat(key); err == nil && info.Mode().Perm()&0o004 != 0 {
			e.add(check, Warning, "Run chmod o-r on it.", "every user of this machine can read the key %s", key)
		}
	}
}

func withoutScheme(address string) string {
	return strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://")
}

// reachMember connects to a port of the catalog as this broker would. The name may be empty.
func (e *examination) reachMember(ctx context.Context, name, address, protocol string) (err error) {
	var conn net.Conn
	if e.certs.Mutual() {
		conn, err = e.certs.Dial(ctx, dial, name, address, protocol)
	} else {
		conn, err = dial(ctx, "tcp", address)
	}
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // No request was sent.
	if _, secure := conn.(*tls.Conn); secure {
		return awaitRefusal(conn)
	}
	return nil
}

// transport returns the transport and the base URL for a request to an address. If the broker's
// name is given, the request goes over mutual TLS where this configuration has that.
func (e *examination) transport(broker, address string) (*http.Transport, string) {
	t := &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: e.Client.TLS.Clone()}
	switch {
	case broker != "" && e.certs.Mutual():
		t.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			return e.certs.Dial(ctx, dial, broker, address, certs.HTTP1)
		}
		return t, "http://" + withoutScheme(address)
	case strings.Contains(address, "://"):
		return t, address
	case e.Client.TLS != nil && e.Server != "":
		return t, "https://" + address
	}
	return t, "http://" + address
}

// refusalWait is how long the other end may take to refuse this broker's certificate.
const refusalWait = 200 * time.Millisecond

// awaitRefusal returns an error if the other end rejects this broker's certificate, which TLS 1.3 does
// only after the handshake.
func awaitRefusal(conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(refusalWait)) // The read reports a closed connection.
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("it refuses this broker's certificate: %w", err)
	}
	return nil
}
