package node

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs"
)

func TestBrokerCallsNeedACertificate(t *testing.T) {
	dir := t.TempDir()
	ca, err := certs.NewAuthority(dir, time.Hour)
	if err == nil {
		err = ca.Issue(certs.Request{Name: "a", Brokers: []string{"a"}}, time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	credential := access.New(access.Options{Broker: "a"}).Broker().Token()
	for _, c := range []struct {
		path, token string
		tokens      bool
		refused     bool // unless the server is permissive
	}{
		{varvev1connect.ClusterServiceCaptureShardsProcedure, "", false, true},
		{varvev1connect.HealthServiceGetBrokerHealthProcedure, "", false, true},
		{peerpb.LoadPeerServiceGetShardLoadProcedure, "", false, true},
		{peerpb.BackgroundPeerServiceGetBrokerJobsProcedure, "", false, true},
		{varvev1connect.StatsServiceGetReplicaStatsProcedure, "", false, true},
		{varvev1connect.ClusterServiceCaptureShardsProcedure, credential, true, true},
		{varvev1connect.StreamServiceAppendProcedure, credential, true, true},
		{varvev1connect.StreamServiceAppendProcedure, access.NewSecret(), true, false},
		{varvev1connect.StreamServiceAppendProcedure, "", false, false},
	} {
		for _, permissive := range []bool{false, true} {
			source, err := certs.Load(certs.Options{Dir: dir, Broker: "a", Permissive: permissive})
			if err != nil {
				t.Fatal(err)
			}
			server := connect.HTTP(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler))
			identifyCallers(server, source, false, c.tokens)
			conn, _ := net.Pipe()
			r, w := httptest.NewRequestWithContext(server.ConnContext(t.Context(), conn), http.MethodPost, c.path, nil), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+c.token)
			server.Handler.ServeHTTP(w, r)
			if got, want := w.Code == http.StatusForbidden, c.refused && !permissive; got != want {
				t.Errorf("%s with token %.10q, permissive = %v: refused = %v, want %v", c.path, c.token, permissive, got, want)
			}
		}
	}
}

// A forwarded request does not count toward the limit on connections.
func TestAServerBehindAProxyTakesNoRequestForForwarded(t *testing.T) {
	cfg := config(t)
	cfg.TLS.Proxy = true
	p, err := listen(Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	group := run.NewGroup(t.Context())
	defer func() { p.close(); group.Stop(); _ = group.Wait() }()
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.Header()["Seen"] = r.Header["Varve-Forwarded"] })
	p.serve(group, p.listeners[0], echo, connect.NewConnLimit(func() int { return 10 }, nil))
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.address(), nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Varve-Forwarded", "1")
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	if _ = response.Body.Close(); response.StatusCode != http.StatusOK || response.Header.Get("Seen") != "" {
		t.Errorf("status = %s, forwarded = %q, want 200 and no mark", response.Status, response.Header.Get("Seen"))
	}
}
