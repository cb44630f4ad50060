package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/varve-io/varve/infra/testkit/leak"
	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/certs"
)

func TestWaysInWhichClientsGetTLS(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hold := func() string {
		address, err := loopback.Hold()
		check(err)
		return address
	}
	authority := func() (dir string, trust *tls.Config) {
		dir, trust = t.TempDir(), &tls.Config{RootCAs: x509.NewCertPool()}
		ca, err := certs.NewAuthority(dir, time.Hour)
		check(err)
		check(ca.Issue(certs.Request{Name: "broker-1", Brokers: []string{"broker-1"}, Hosts: []string{"127.0.0.1"}}, time.Hour))
		text, err := os.ReadFile(filepath.Join(dir, certs.CAFile))
		check(err)
		trust.RootCAs.AppendCertsFromPEM(text)
		return filepath.Join(dir, "broker-1"), trust
	}
	own, ownCA := authority()
	public, publicCA := authority()
	cert, key := filepath.Join(public, certs.CertFile), filepath.Join(public, certs.KeyFile)
	before := goleak.IgnoreCurrent()
	for name, c := range map[string]struct {
		server run.TLS
		client *tls.Config // nil for the plaintext of a proxy
	}{
		"the broker's certificate":       {run.TLS{Dir: own}, ownCA},
		"a public certificate":           {run.TLS{Dir: own, Cert: cert, Key: key}, publicCA},
		"only a public certificate":      {run.TLS{Cert: cert, Key: key}, publicCA},
		"a proxy":                        {run.TLS{Dir: own, Proxy: true}, nil},
		"a proxy before a single server": {run.TLS{Proxy: true}, nil},
	} {
		cfg := config(t)
		cfg.TLS, cfg.AutoCreate, cfg.Admin = c.server, true, hold()
		if c.server.Dir != "" {
			cfg.Catalog.Listen, cfg.Catalog.Members = "http://"+hold(), map[string]string{cfg.Broker: "http://" + hold()}
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		check(Serve(ctx, Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)}, func(address string) {
			defer cancel(&run.SignalError{Signal: os.Interrupt})
			base := map[bool]string{true: "https://", false: "http://"}[c.client != nil] + address
			root, err := os.ReadFile(filepath.Join(cfg.Data, "root-token"))
			check(err)
			token := strings.TrimSpace(string(root))
			produce := func(server, token string) error {
				client, err := sdk.Dial(server, sdk.Options{TLS: c.client, Token: token})
				check(err)
				defer func() { _ = client.Close() }()
				_, err = client.Producer("a/b").Append(t.Context(), sdk.Record{Value: make([]byte, 100_000)})
				return err
			}
			if err := produce(base, token); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if err := produce(base, ""); !errors.Is(err, sdk.ErrUnauthenticated) {
				t.Errorf("%s, without a token: %v, want %v", name, err, sdk.ErrUnauthenticated)
			}
			if err := produce("http://"+address, token); c.client != nil && (err == nil || !strings.Contains(err.Error(), "requires TLS")) {
				t.Errorf("%s, in plaintext: %v, want a refusal that says so", name, err)
			}
			for url, refused := range map[string]bool{base + "/varve.v1.PeerService/link": true, "http://" + cfg.Admin + "/metrics": false, "http://" + cfg.Admin + "/debug/pprof/": true} {
				response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: c.client.Clone(), DisableKeepAlives: true}}).Get(url)
				check(err)
				if check(response.Body.Close()); response.StatusCode > http.StatusBadRequest != refused {
					t.Errorf("%s: GET %s: %s, want refused = %v", name, url, response.Status, refused)
				}
			}
		}))
	}
	check(leak.Find(before))
}
