package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/security/access"
)

func (w *world) token(scopes ...string) (id, secret string) {
	w.t.Helper()
	token, secret, err := w.fronts[0].node.API.Tokens.Create(w.t.Context(), w.root, access.CreateRequest{Scopes: scopes})
	check(w.t, err)
	return token.ID, secret
}

func (w *world) jwt(secret string, scopes ...string) string {
	w.t.Helper()
	jwt, err := w.fronts[0].node.API.Tokens.IssueJWT(w.t.Context(), api.Caller{Principal: access.Bearer(secret)}, scopes, nil)
	check(w.t, err)
	return jwt.Text
}

func bearer(token string) string { return "Authorization: Bearer " + token }

func TestEachMethodNeedsItsVerb(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world, a *front) {
		for _, c := range []struct {
			request, body, verb string
			status              int
		}{
			{"PUT s", "", "manage", 201},
			{"PUT s", "", "manage", 200},
			{"POST s", "x", "append", 204},
			{"HEAD s", "", "read", 200},
			{"GET s", "", "read", 200},
			{"GET s?offset=-1&live=long-poll", "", "read", 200},
			{"DELETE s", "", "manage", 204},
			{"GET s?offset=-1&live=sse", "", "read", 404},
		} {
			if a.want(401, c.request, c.body, asText).Get("WWW-Authenticate") == "" {
				t.Errorf("%s: status 401 came without WWW-Authenticate", c.request)
			}
			scopes := []string{c.verb + ":default/other"}
			for _, verb := range []string{"read", "append", "manage"} {
				if verb != c.verb {
					scopes = append(scopes, verb+":default/s")
				}
			}
			_, wrong := w.token(scopes...)
			a.want(403, c.request, c.body, asText, bearer(wrong))
			_, right := w.token(c.verb + ":default/s")
			a.want(c.status, c.request, c.body, asText, bearer(right))
		}
		_, manager := w.token("manage:default/s")
		a.want(403, "PUT s", "content", asText, bearer(manager))
		a.want(404, "HEAD s", "", bearer(w.root.Principal.Token()))
	})
}

func TestOnlyAReadOnlyJWTMayBeInTheURL(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "x", asText, bearer(w.root.Principal.Token()))
		_, reader := w.token("read:default/s")
		_, writer := w.token("read:default/s", "append:default/s")
		for _, token := range []string{reader, w.jwt(writer, "read,append:default/s"), "nonsense"} {
			if r := a.want(401, "GET s?token="+token, ""); strings.Contains(r.body, token) {
				t.Errorf("the error %q repeats the token", r.body)
			}
		}
		jwt := w.jwt(writer, "read:default/s")
		a.wantBody("s?token="+jwt, "x")
		a.want(403, "POST s?token="+jwt, "y", asText)
	})
}

func TestRevocationEndsOnlyTheReadersOfThatToken(t *testing.T) {
	bubble(t, settings{brokers: 3, tokens: true}, func(t *testing.T, w *world, a *front) {
		root := bearer(w.root.Principal.Token())
		a.want(201, "PUT s", "first", asText, root)
		w.Lead(w.Nodes[1], w.shard("s"))
		id, secret := w.token("read:default/s")
		target := "s?offset=now&token=" + w.jwt(secret, "read:default/s")
		revoked := a.follow(target) // It starts the feed.
		revoked.event()
		a.follow(target) // This client never reads.
		other := a.follow("s?offset=now", root)
		value := strings.Repeat("x", 64<<10)
		a.want(204, "POST s", value, asText, root)
		revoked.wantData(value)
		other.wantData(value)

		_, err := a.node.API.Tokens.Revoke(t.Context(), w.root, id)
		check(t, err)
		// The broker checks credentials twice a second, and a stalled client gets one more second.
		w.Within(2*time.Second, "one reader is left", func() bool { return a.metric("varve_http_live_readers", "") == 1 })
		a.want(204, "POST s", "secret", asText, root)
		other.wantData("secret")
		revoked.wantEnd()
		a.want(401, "GET "+target+"&live=sse", "")
	})
}

func TestABrowserCannotRunAStreamAsCode(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "run()", "Content-Type: text/javascript")
		for _, destination := range []string{"script", "style", "serviceworker"} {
			a.want(403, "GET s", "", "Sec-Fetch-Dest: "+destination)
		}
		a.wantBody("s", "run()", "Sec-Fetch-Dest: empty")
	})
}

func TestAQuotaRefusesWithRetryAfter(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "", asText)
		request := adminapi.SetQuotaRequest{Namespace: meta.DefaultNamespace}
		request.Limits[quota.Connections] = new(uint64(1))
		_, err := a.node.API.Quotas.Set(t.Context(), w.root, request)
		check(t, err)
		a.follow("s?offset=now")

		from := func(target string) *httptest.ResponseRecorder { // The request has another remote address.
			response := httptest.NewRecorder()
			a.node.REST.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/stream/"+target, nil))
			return response
		}
		if r := from("s"); r.Code != 429 || r.Header().Get("Retry-After") == "" {
			t.Errorf("a connection above the quota got status %d and headers %v, want 429 with Retry-After", r.Code, r.Header())
		}
		if r := from("s?offset=now&live=sse"); r.Code != 200 || !strings.Contains(r.Body.String(), "\nretry: ") {
			t.Errorf("an SSE connection above the quota got status %d and %q, want 200 with a retry line", r.Code, r.Body)
		}
	})
}
