//go:build system

package secure

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk/link"
)

// caller is how a request identifies itself.
type caller struct {
	plaintext bool
	pair      *tls.Certificate
	token     string
	asBroker  bool // It uses the handshake and the headers of a broker.
}

// port is a request that only brokers may make.
type port struct {
	name, method, url string
	http2             bool
	header            http.Header
}

func (s *site) brokerPorts(i int) []port {
	listen := "http://" + s.Brokers[i].Options.Address
	grpc := http.Header{"Content-Type": {"application/grpc"}}
	return []port{
		{"the peer link", http.MethodGet, listen + "/varve.v1.PeerService/link", false, http.Header{"Connection": {"Upgrade"}, "Upgrade": {"varve-link/1"}, "Varve-Silence-Ms": {"3000"}}},
		{"the peer call", http.MethodPost, listen + "/varve.v1.PeerService/Exchange", true, grpc},
		{"etcd's peer port", http.MethodGet, s.flag(i, "--catalog-peer-listen") + "/members", false, nil},
		{"etcd's client port", http.MethodPost, s.flag(i, "--catalog-listen") + "/etcdserverpb.Cluster/MemberList", true, grpc},
	}
}

// request returns nil if the service behind the port answers. It decodes a JSON answer into out.
func (p port) request(t *testing.T, c caller, out ...any) error {
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1"}}
	transport := &http.Transport{Protocols: new(http.Protocols), DisableKeepAlives: true}
	transport.Protocols.SetHTTP1(!p.http2)
	transport.Protocols.SetUnencryptedHTTP2(p.http2)
	if !c.plaintext {
		transport.DialContext = (&tls.Dialer{Config: config}).DialContext
	}
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, p.method, p.url, nil)
	check(t, err)
	if p.header != nil {
		request.Header = p.header.Clone()
	}
	if p.http2 {
		config.NextProtos = []string{"h2"}
		request.Body = io.NopCloser(bytes.NewReader(make([]byte, 5))) // an empty gRPC message
	}
	if c.pair != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.pair, nil }
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.asBroker {
		config.NextProtos = append(config.NextProtos, "varve-broker")
		request.Header.Set("Varve-Broker-Call", "1")
		request.Header.Set("Varve-Forwarded", "1")
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if p.http2 {
		_, _ = io.Copy(io.Discard, response.Body) // The status comes last.
	}
	switch status := cmp.Or(response.Header.Get("Grpc-Status"), response.Trailer.Get("Grpc-Status")); {
	case response.StatusCode >= 300 || status == "7" || status == "16": // denied, unauthenticated
		return errors.New(response.Status + " " + status)
	case len(out) > 0:
		return json.NewDecoder(response.Body).Decode(out[0])
	}
	return nil
}

// clientCertificate has the cluster's CA sign a certificate that has a broker's name and host, but
// not its URI.
func (s *site) clientCertificate() *tls.Certificate {
	ca := must(s, func() (tls.Certificate, error) {
		return tls.LoadX509KeyPair(filepath.Join(s.certs, "ca.crt"), filepath.Join(s.certs, "ca.key"))
	})
	broker := s.pair(1)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: cluster.Name(1)}, DNSNames: []string{cluster.Name(1)}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: broker.Leaf.ExtKeyUsage,
	}, ca.Leaf, broker.Leaf.PublicKey, ca.PrivateKey)
	check(s, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: broker.PrivateKey}
}

func TestOnlyBrokersReachThePeerServiceAndEtcd(t *testing.T) {
	t.Parallel()
	t.Run("with tokens", func(t *testing.T) { testBrokerPorts(t, true) })
	t.Run("by certificates alone", func(t *testing.T) { testBrokerPorts(t, false) })
}

func testBrokerPorts(t *testing.T, tokens bool) {
	s, other := startSecure(t, map[bool]string{true: "--auth", false: "--auth=off"}[tokens]), newSite(t)
	broker, foreign := s.pair(1), other.pair(1)
	// A caller with a broker's files gets through, so the refusals below are not mistakes of the test.
	// With tokens the peer service also wants the broker's own credential, which the root token is not.
	for _, p := range s.brokerPorts(0) {
		err := p.request(t, caller{pair: &broker, asBroker: true, token: s.token})
		if want := !tokens || strings.HasPrefix(p.name, "etcd"); (err == nil) != want {
			t.Errorf("%s with a broker's certificate: %v, want admitted = %v", p.name, err, want)
		}
	}
	for name, c := range map[string]caller{
		"plaintext":                            {plaintext: true},
		"no certificate":                       {},
		"a client certificate of the CA":       {pair: s.clientCertificate()},
		"a broker's certificate of another CA": {pair: &foreign},
	} {
		for _, c.token = range []string{"", s.token} {
			for _, c.asBroker = range []bool{false, true} {
				for _, p := range s.brokerPorts(0) {
					if p.request(t, c) == nil {
						t.Errorf("%s admits %s (root token: %v, as a broker: %v)", p.name, name, c.token != "", c.asBroker)
					}
				}
			}
		}
	}

	t.Run("not through a broker that relays", func(t *testing.T) {
		for _, p := range s.brokerPorts(0)[:2] {
			p.header.Set(link.RelayHeader, cluster.Name(1))
			if p.request(t, caller{token: s.token}) == nil {
				t.Errorf("%s was relayed", p.name)
			}
		}
	})
	t.Run("not as another member", func(t *testing.T) {
		var members []struct {
			ID   uint64
			Name string
		}
		p := s.brokerPorts(0)[2]
		check(t, p.request(t, caller{pair: &broker}, &members))
		for _, m := range members {
			p.url = fmt.Sprintf("%s/raft/stream/message/%x", s.flag(0, "--catalog-peer-listen"), m.ID)
			err := p.request(t, caller{pair: &broker}) // etcd itself refuses it for its missing headers.
			if refused, want := strings.HasPrefix(fmt.Sprint(err), "401"), m.Name != cluster.Name(1); refused != want {
				t.Errorf("the Raft stream of %s with the certificate of %s: %v, want refused = %v", m.Name, cluster.Name(1), err, want)
			}
		}
	})
	t.Run("doctor", func(t *testing.T) {
		out := s.varve(slices.Concat([]string{"doctor"}, s.Brokers[0].Options.Args[1:], []string{"--token-file", filepath.Join(s.dir, "token")})...)
		for _, want := range []string{"tls.crt is valid until", "reached 2 other members", "broker broker-3 at https://"} {
			if !strings.Contains(out, want) {
				t.Errorf("varve doctor printed:\n%swant %q", out, want)
			}
		}
	})
}
