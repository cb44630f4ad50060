package cli_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/varve-io/varve/services/internal/cli"
)

func TestProbeReportsReadiness(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" {
			_, _ = io.WriteString(w, "ok\n")
		} else {
			http.Error(w, "not ready: the catalog has no leader", http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	t.Setenv("VARVE_ADMIN_LISTEN", strings.Replace(server.URL, "http://127.0.0.1", "0.0.0.0", 1))
	for _, c := range []struct {
		args string
		code int
		text string
	}{
		{"probe --live", 0, "ok\n"},
		{"probe", 1, "the catalog has no leader"},
		{"probe --admin-listen 4401", 2, "is not HOST:PORT"},
	} {
		var out bytes.Buffer
		if code := cli.Main(strings.Fields(c.args+" --timeout 1m"), nil, &out, &out); code != c.code || !strings.Contains(out.String(), c.text) {
			t.Errorf("varve %s: exit code %d and %q, want %d and %q", c.args, code, &out, c.code, c.text)
		}
	}
}
