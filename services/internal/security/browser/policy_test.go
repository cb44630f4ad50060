package browser_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/security/browser"
)

// serve sends a request through a policy, and returns the response and the request that passed.
func serve(t *testing.T, o browser.Options, port browser.Port, method, host string, headers ...string) (w *httptest.ResponseRecorder, passed *http.Request) {
	t.Helper()
	p, err := browser.New(o)
	if err != nil {
		t.Fatal(err)
	}
	r, w := httptest.NewRequest(method, "/", nil), httptest.NewRecorder()
	r.Host = host
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	p.Protect(port, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { passed = r })).ServeHTTP(w, r)
	return w, passed
}

func TestOrigins(t *testing.T) {
	for _, c := range []struct {
		flag             string
		tokens           bool
		allowed, refused string
	}{
		{"localhost,self", false,
			"http://localhost http://localhost:3000 https://LOCALHOST:8443 http://127.0.0.1:5173 http://[::1]:80 http://app.localhost:1",
			"null http://varve.example:4400 http://localhost.evil.example http://127.0.0.1.evil.example http://evillocalhost http://localhost@evil.example http://evil.example/localhost http://evil.example#.localhost file://localhost http://10.0.0.1 localhost"},
		{"localhost,self", true, "https://varve.example:4400 http://localhost", "https://varve.example https://varve.example:4401 null"},
		{"https://app.example:443/,https://*.corp.example", false,
			"https://app.example https://a.corp.example https://a.b.corp.example",
			"http://app.example https://app.example:444 https://app.example.evil.example https://evilcorp.example https://corp.example http://localhost"},
		{"none", true, "", "http://localhost https://varve.example:4400"},
		{"*", false, "null https://any.example", ""},
	} {
		o := browser.Options{Origins: strings.Split(c.flag, ",")}
		for want, list := range map[bool]string{true: c.allowed, false: c.refused} {
			for _, origin := range strings.Fields(list) {
				w, passed := serve(t, o, browser.Port{Tokens: c.tokens}, http.MethodPost, "varve.example:4400", "Origin", origin)
				if got := w.Header().Get("Access-Control-Allow-Origin"); (passed != nil) != want || (got == origin) != want || !want && w.Code != http.StatusForbidden {
					t.Errorf("--allowed-origins %s, origin %s: status %d, CORS header %q, want allowed = %t", c.flag, origin, w.Code, got, want)
				}
				if passed != nil && passed.Header.Get("Origin") != "" {
					t.Errorf("origin %s is passed on, so a relay would double the CORS headers", origin)
				}
			}
		}
	}
}

func TestWithoutTokensOnlyAHostOnLoopbackHasAnOriginOfItsOwn(t *testing.T) {
	for _, c := range []struct {
		host, origin string
		want         bool
	}{
		{"localhost:4400", "http://localhost:4400", true},
		{"[::1]:4400", "http://[::1]:4400", true},
		{"localhost:4400", "http://localhost:3000", false},
		{"127.0.0.1:4400", "http://app.localhost:4400", false},
		{"page.example:4400", "http://page.example:4400", false},
	} {
		_, passed := serve(t, browser.Options{Origins: []string{"self"}}, browser.Port{Loopback: true}, http.MethodPost, c.host, "Origin", c.origin)
		if got := passed != nil; got != c.want {
			t.Errorf("a request of %s to %s is allowed = %t, want %t", c.origin, c.host, got, c.want)
		}
	}
}

func TestHosts(t *testing.T) {
	o := browser.Options{Hosts: []string{"proxy.example", "*.svc.example"}, Addresses: []string{"b1.example:4400", ""}}
	loopback, network, language := browser.Port{Loopback: true}, browser.Port{}, []string{"Accept-Language", ""}
	for _, c := range []struct {
		port         browser.Port
		method, host string
		headers      []string
		want         bool
	}{
		{loopback, "GET", "localhost:4400", nil, true},
		{loopback, "GET", "LOCALHOST.", nil, true},
		{loopback, "GET", "[::1]:4400", nil, true},
		{loopback, "GET", "10.1.2.3", nil, true},
		{loopback, "GET", "varve:4400", nil, true},
		{loopback, "GET", "Proxy.Example:443", nil, true},
		{loopback, "GET", "a.svc.example", nil, true},
		{loopback, "GET", "b1.example:1", nil, true},
		{loopback, "GET", "evil.example:4400", nil, false},
		{loopback, "GET", "host.docker.internal:4400", nil, true},
		{loopback, "GET", "internal.evil.example", nil, false},
		{loopback, "POST", "any.example", nil, true},
		{loopback, "POST", "evil.example", []string{"Origin", "http://evil.example"}, false},
		{loopback, "POST", "evil.example", []string{"Origin", "null"}, false},
		{loopback, "GET", "127.0.0.1.evil.example", nil, false},
		{loopback, "GET", "localhost", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "image"}, false},
		{loopback, "GET", "localhost", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, true},
		{network, "GET", "any.example", nil, true},
		{network, "POST", "any.example", language, true},
		{network, "GET", "evil.example", language, false},
		{browser.Port{Loopback: true, Tokens: true}, "GET", "any.example", language, true},
	} {
		w, passed := serve(t, o, c.port, c.method, c.host, c.headers...)
		if (passed != nil) != c.want {
			t.Errorf("%+v: status %d, want allowed = %t", c, w.Code, c.want)
		}
		if h := w.Header(); h.Get("X-Content-Type-Options") != "nosniff" || !strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox") {
			t.Errorf("%+v: headers %v, want nosniff and a sandbox", c, h)
		}
	}
}

func TestPreflight(t *testing.T) {
	const wanted = "authorization,connect-protocol-version,content-type"
	w, passed := serve(t, browser.Options{Origins: []string{"localhost"}}, browser.Port{Loopback: true}, http.MethodOptions, "localhost",
		"Origin", "http://localhost:3000", "Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", wanted)
	if h := w.Header(); passed != nil || w.Code != http.StatusNoContent || h.Get("Access-Control-Allow-Headers") != wanted || h.Get("Access-Control-Allow-Credentials") != "" {
		t.Errorf("status %d, headers %v, want 204 that allows %s and no cookies", w.Code, h, wanted)
	}
}

func TestInvalidFlags(t *testing.T) {
	for _, o := range []browser.Options{
		{Origins: []string{"app.example"}}, {Origins: []string{"https://app.example/path"}}, {Origins: []string{"https://*example"}},
		{Hosts: []string{"https://a.example"}}, {Hosts: []string{"*example"}},
	} {
		if _, err := browser.New(o); err == nil || !strings.HasPrefix(err.Error(), "--allowed-") {
			t.Errorf("%+v: error = %v, want one that names the flag", o, err)
		}
	}
}

func TestProgramsNeedNoAllowedHostForRoutesWithoutData(t *testing.T) {
	p, err := browser.New(browser.Options{})
	if err != nil {
		t.Fatal(err)
	}
	h := p.Protect(browser.Port{Loopback: true}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, path := range []string{"/healthz", "/readyz", link.BrokersPath, link.AppendPath} {
		for agent, want := range map[string]int{"curl/8": http.StatusOK, "Mozilla/5.0": http.StatusForbidden} {
			r, w := httptest.NewRequest(http.MethodGet, "http://proxy.example"+path, nil), httptest.NewRecorder()
			r.Header.Set("User-Agent", agent)
			if h.ServeHTTP(w, r); w.Code != want {
				t.Errorf("%s for %s: status %d, want %d", path, agent, w.Code, want)
			}
		}
	}
}
