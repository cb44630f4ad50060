package connect_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/protocol/connect"
)

func serve(h http.Handler, method, path string) (int, string) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set("Content-Type", "application/json")
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestAStartingServerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		says := func(text string) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(text)) })
		}
		s := connect.NewStartup(says("metrics"))
		s.Step("waiting for the catalog")
		const call = "/varve.v1.StreamService/Append"
		for _, path := range []string{"/healthz", "/readyz", call} {
			if code, body := serve(s, http.MethodPost, path); code != http.StatusServiceUnavailable || !strings.Contains(body, "waiting for the catalog") {
				t.Errorf("%s = %d %q, want 503 with the step", path, code, body)
			}
		}
		if _, body := serve(s, http.MethodGet, "/metrics"); body != "metrics" {
			t.Errorf("/metrics = %q, want the metrics", body)
		}
		time.AfterFunc(time.Second, func() { s.Finish(says("served")) })
		if _, body := serve(s, http.MethodPost, call); body != "served" {
			t.Errorf("a call shortly before the end of the start = %q, want it served", body)
		}
	})
}
