//go:build system

package secure

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestMoveFromInsecureUnderLoad(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	check(t, s.Start(t.Context()))
	old := startLoad(t, s.dial("http://", sdk.Options{}), "plaintext")
	for i := range s.Brokers {
		s.configure(i, "--permissive")
		s.restart(i, old)
	}
	moved := startLoad(t, s.secureClient(), "secure")
	s.progress(old, moved)
	plaintext := func() (n float64) {
		for i := range s.Brokers {
			n += s.metric(i, "varve_tls_plaintext_requests_total")
		}
		return n
	}
	if plaintext() == 0 {
		t.Error("no plaintext request was counted while a client without TLS ran")
	}
	old.stop()
	s.progress(moved)
	before := plaintext()
	if s.progress(moved); plaintext() != before {
		t.Error("plaintext requests continue although only brokers and a client with TLS are left")
	}
	for i := range s.Brokers {
		s.configure(i)
		s.restart(i, moved)
	}
	moved.stop()
	c := s.secureClient()
	old.verify(c)
	moved.verify(c)

	if members := s.varve(append([]string{"cluster", "member", "list"}, s.credentials()...)...); strings.Count(members, "https://") != 3 {
		t.Errorf("members:\n%swant three with https", members)
	}
	if _, err := s.dial("http://", sdk.Options{Token: s.token}).GetStream(t.Context(), "secure"); err == nil || !strings.Contains(err.Error(), "requires TLS") {
		t.Errorf("a call without TLS: %v, want a refusal that says so", err)
	}
	if _, err := s.dial("https://", sdk.Options{TLS: s.trust()}).GetStream(t.Context(), "secure"); !errors.Is(err, sdk.ErrUnauthenticated) {
		t.Errorf("a call without a token: %v, want %v", err, sdk.ErrUnauthenticated)
	}
}

func TestRotationUnderLoad(t *testing.T) {
	t.Parallel()
	s := startSecure(t)
	first := startLoad(t, s.secureClient(), "first")

	t.Log("renew the certificates")
	s.cert("renew", "--valid-for", "30d")
	s.awaitInstalled()
	if got, want := s.metric(0, `varve_tls_certificate_expiry_timestamp_seconds{certificate="broker"}`), s.pair(0).Leaf.NotAfter.Unix(); got != float64(want) {
		t.Errorf("expiry metric = %v, want %d", got, want)
	}

	t.Log("a half-written certificate is reported, and the old one stays in use")
	path := filepath.Join(s.certsOf(0), "tls.crt")
	whole := must(t, func() ([]byte, error) { return os.ReadFile(path) })
	check(t, os.WriteFile(path, whole[:len(whole)/2], 0o600))
	s.await("the failure is counted and logged", func() bool {
		return s.metric(0, "varve_tls_reload_failures_total") > 0 && strings.Contains(s.log(0), "cannot reload the certificates")
	})
	s.restart(1, first) // It must connect to the broker with the damaged file again.
	check(t, os.WriteFile(path, whole, 0o600))

	t.Log("rotate the CA")
	retired := s.pair(0)
	s.cert("rotate-ca")
	s.awaitCAs(2)
	second := startLoad(t, s.secureClient(), "second") // This client trusts both CAs.
	s.progress(first, second)
	first.stop()
	s.cert("renew")
	s.awaitInstalled()
	s.cert("retire-ca")
	s.awaitCAs(1)
	for _, port := range s.brokerPorts(0) {
		if err := port.request(t, caller{pair: &retired, asBroker: true}); err == nil {
			t.Errorf("%s accepts a certificate of the retired CA", port.name)
		}
	}

	s.await("the connections of the retired CA are closed", func() bool {
		return strings.Contains(s.log(0)+s.log(1)+s.log(2), "made under a retired CA")
	})
	s.progress(second)

	// Broker 1 has run since before the new CA existed. Each restart makes it connect again, and
	// while the second broker is down, the catalog and the shards depend on those connections.
	s.restart(2, second)
	s.restart(1, second)
	second.stop()
	c := s.secureClient()
	first.verify(c)
	second.verify(c)
}

// pair returns the certificate that a broker's directory holds.
func (s *site) pair(i int) tls.Certificate {
	return must(s, func() (tls.Certificate, error) {
		return tls.LoadX509KeyPair(filepath.Join(s.certsOf(i), "tls.crt"), filepath.Join(s.certsOf(i), "tls.key"))
	})
}

// awaitInstalled waits until each broker presents the certificate in its directory.
func (s *site) awaitInstalled() {
	for i, b := range s.Brokers {
		s.await("the new certificate is in use", func() bool {
			conn, err := tls.Dial("tcp", b.Options.Address, s.trust())
			check(s, err)
			defer func() { _ = conn.Close() }()
			return conn.ConnectionState().PeerCertificates[0].Equal(s.pair(i).Leaf)
		})
	}
}

func (s *site) awaitCAs(n float64) {
	for i := range s.Brokers {
		s.await("the new list of CAs is in use", func() bool { return s.metric(i, "varve_tls_trusted_cas") == n })
	}
}
