package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/varve-io/varve/infra/testkit/leak"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// askKafka sends a request in a version that is not flexible, and returns the response.
func askKafka(conn net.Conn, r kmsg.Request) (kmsg.Response, error) {
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, r, 1)); err != nil {
		return nil, err
	}
	var header [8]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return nil, err
	}
	body, response := make([]byte, binary.BigEndian.Uint32(header[:])-4), r.ResponseKind()
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}
	return response, response.ReadFrom(body)
}

// kafkaBroker logs in if there is a token, and returns the address of the broker in Metadata.
func kafkaBroker(address string, trust *tls.Config, token string) (string, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	if trust != nil {
		conn = tls.Client(conn, trust)
	}
	defer func() { _ = conn.Close() }()
	var requests []kmsg.Request
	if token != "" {
		requests = append(requests, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00user\x00" + token)})
	}
	var response kmsg.Response
	for _, r := range append(requests, &kmsg.MetadataRequest{Version: 1}) {
		if response, err = askKafka(conn, r); err != nil {
			return "", err
		}
	}
	b := response.(*kmsg.MetadataResponse).Brokers[0]
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), nil
}

func TestTheKafkaPortFollowsTheRulesForTLSAndTokens(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, trust := t.TempDir(), &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	ca, err := certs.NewAuthority(dir, time.Hour)
	check(err)
	check(ca.Issue(certs.Request{Name: "broker-1", Brokers: []string{"broker-1"}, Hosts: []string{"127.0.0.1"}}, time.Hour))
	text, err := os.ReadFile(filepath.Join(dir, certs.CAFile))
	check(err)
	trust.RootCAs.AppendCertsFromPEM(text)
	before := goleak.IgnoreCurrent()
	for _, permissive := range []bool{false, true} {
		cfg := config(t)
		cfg.TLS, cfg.Kafka.Listen = run.TLS{Dir: filepath.Join(dir, "broker-1"), Permissive: permissive}, "127.0.0.1:0"
		ctx, cancel := context.WithCancelCause(t.Context())
		var address string
		var idle net.Conn
		check(Serve(ctx, Options{Config: cfg, Logger: slog.New(slog.DiscardHandler), KafkaReady: func(a string) { address = a }}, func(string) {
			defer cancel(&run.SignalError{Signal: os.Interrupt})
			root, err := os.ReadFile(filepath.Join(cfg.Data, "root-token"))
			check(err)
			token := strings.TrimSpace(string(root))
			for _, client := range []struct {
				trust  *tls.Config
				token  string
				served bool
			}{{trust, token, true}, {nil, token, permissive}, {trust, "", permissive}} {
				got, err := kafkaBroker(address, client.trust, client.token)
				// A broker that is slow to reach its catalog closes connections for a while.
				for end := time.Now().Add(time.Minute); err != nil && client.served && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
					got, err = kafkaBroker(address, client.trust, client.token)
				}
				if (got == address) != client.served {
					t.Errorf("permissive = %t, TLS = %t, token = %t: broker = %q, %v; want served = %t", permissive, client.trust != nil, client.token != "", got, err, client.served)
				}
			}
			idle, err = net.Dial("tcp", address)
			check(err)
		}))
		if _, err := idle.Read(make([]byte, 1)); err == nil {
			t.Error("a connection outlived the server")
		}
		_ = idle.Close()
	}
	check(leak.Find(before))
}

func TestTheKafkaPortClosesConnectionsWhileTheServerStarts(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer (&kafkaPort{listener: newKafkaListener([]net.Listener{l})}).close()
	if broker, err := kafkaBroker(l.Addr().String(), nil, ""); err == nil {
		t.Errorf("broker = %s, want a closed connection", broker)
	}
}
