package access

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

const (
	testIssuer  = "https://provider.test"
	groupRule   = `[{claims: {groups: platform}, scopes: ["read:a"]}]`
	subjectRule = `[{claims: {sub: u1}, scopes: ["read:a"]}]`
)

type fields = map[string]any

// fakeProvider answers every request in memory. Its ID tokens have only the required claims, it gives
// a refresh token only after consent, and it accepts each once.
type fakeProvider struct {
	t     *testing.T
	dir   string
	store kvstore.KV

	mu              sync.Mutex
	key             ed25519.PrivateKey
	discovery, info fields
	handlers        map[string]http.HandlerFunc // By path. They replace the usual answers.
	life            time.Duration
	renewsWithoutID bool
	asked           url.Values
	refreshToken    string
	authorization   map[string]string // The last header, by URL.
}

func newProvider(t *testing.T, rules string) *fakeProvider {
	p := &fakeProvider{
		t: t, dir: t.TempDir(), store: newStore(t), life: time.Hour, handlers: map[string]http.HandlerFunc{}, authorization: map[string]string{},
		info: fields{"sub": "u1", "email": "u@example.com", "email_verified": true, "groups": []string{"platform"}},
		discovery: fields{
			"issuer": testIssuer, "jwks_uri": testIssuer + "/keys", "authorization_endpoint": testIssuer + "/auth",
			"token_endpoint": testIssuer + "/token", "userinfo_endpoint": testIssuer + "/me", "scopes_supported": []string{"offline_access"},
		},
	}
	p.rotate()
	p.mountRules(rules)
	succeeds(t, os.Symlink("..data/rules", filepath.Join(p.dir, "rules")))
	return p
}

// mountRules replaces the rules as the kubelet replaces the files of a ConfigMap.
func (p *fakeProvider) mountRules(rules string) {
	next, link := p.t.TempDir(), filepath.Join(p.dir, "..data")
	succeeds(p.t, errors.Join(os.WriteFile(filepath.Join(next, "rules"), []byte(rules), 0o600), os.Symlink(next, link+"_tmp"), os.Rename(link+"_tmp", link)))
}

func (p *fakeProvider) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *fakeProvider) rotate() { _, p.key, _ = ed25519.GenerateKey(nil) }

func (p *fakeProvider) token(changes fields) string {
	c := jwt.MapClaims{"iss": testIssuer, "aud": "varve", "sub": "u1", "exp": time.Now().Add(p.life).Unix()}
	maps.Copy(c, changes)
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, c).SignedString(p.key)
	succeeds(p.t, err)
	return text
}

func (p *fakeProvider) answer(path string, status int, body string) {
	p.locked(func() {
		p.handlers[path] = func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
	})
}

func (p *fakeProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.authorization[r.URL.String()] = r.Header.Get("Authorization")
	w, answer := httptest.NewRecorder(), p.discovery
	w.Header().Set("Content-Type", "application/json")
	switch path, refresh := r.URL.Path, r.FormValue("refresh_token"); {
	case p.handlers[path] != nil:
		p.handlers[path](w, r)
		return w.Result(), nil
	case path == "/keys", path == "/openid/v1/jwks":
		answer = fields{"keys": []jose.JSONWebKey{{Key: p.key.Public()}}}
	case path == "/me" && r.Header.Get("Authorization") == "Bearer access":
		answer = p.info
	case refresh != "" && refresh != p.refreshToken:
		w.WriteHeader(http.StatusBadRequest)
		answer = fields{"error": "invalid_grant"}
	case path == "/token":
		answer = fields{"access_token": "access", "expires_in": p.life.Seconds()}
		if refresh == "" || !p.renewsWithoutID {
			answer["id_token"] = p.token(fields{"nonce": p.asked.Get("nonce")})
		}
		if p.asked.Get("prompt") == "consent" {
			p.refreshToken = rand.Text()
			answer["refresh_token"] = p.refreshToken
		}
	}
	err := json.NewEncoder(w).Encode(answer)
	return w.Result(), err
}

// signInBroker is a broker that trusts a fakeProvider.
type signInBroker struct {
	*testBroker
	provider *fakeProvider
	mux      *http.ServeMux
}

func (p *fakeProvider) broker(o oidc.Options) signInBroker {
	t := p.t
	o.Issuers, o.Client.ID, o.Transport, o.Logger = []string{testIssuer}, "varve", p, slog.New(slog.DiscardHandler)
	var err error
	o.Rules, err = oidc.OpenRules(filepath.Join(p.dir, "rules"), o.Issuers, CheckRuleScopes)
	succeeds(t, err)
	verifier, err := oidc.New(o)
	succeeds(t, err)
	b := signInBroker{openBrokerWith(t, p.store, verifier), p, http.NewServeMux()}
	verifier.Register(b.mux, b.SignIns())
	return b
}

func (b signInBroker) post(path string, grant oidc.Grant, answer any) (http.Header, error) {
	body, err := json.Marshal(grant)
	succeeds(b.t, err)
	w := httptest.NewRecorder()
	b.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
	if w.Code != http.StatusOK {
		return w.Header(), fmt.Errorf("%d %s", w.Code, w.Body)
	}
	return w.Header(), json.Unmarshal(w.Body.Bytes(), answer)
}

func (b signInBroker) signIn() (s oidc.Session, _ error) {
	var start oidc.Start
	_, err := b.post(oidc.StartPath, oidc.Grant{}, &start)
	succeeds(b.t, err)
	page, err := url.Parse(start.URL)
	succeeds(b.t, err)
	b.provider.locked(func() { b.provider.asked = page.Query() })
	_, err = b.post(oidc.TokenPath, oidc.Grant{Code: "code", Verifier: start.Verifier}, &s)
	return s, err
}

func (b signInBroker) renew(s *oidc.Session) error {
	header, err := b.post(oidc.TokenPath, oidc.Grant{RefreshToken: s.RefreshToken, Token: s.Token}, s)
	s.RefreshToken = cmp.Or(header.Get(oidc.RefreshHeader), s.RefreshToken)
	return err
}

// says checks that an error contains a text, or is nil if the text is empty.
func says(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}

// problemAfter waits, and returns the problems of signing in as an error.
func (b signInBroker) problemAfter(d time.Duration) error {
	time.Sleep(d)
	if problems := b.SignInProblems(); problems != nil {
		return errors.New(strings.Join(problem.Texts(problems), "\n"))
	}
	return nil
}
