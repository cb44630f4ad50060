package oidctest

import (
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"
)

// Audience is that of the tokens of [Provider.Token].
const Audience = "varve"

// Provider is a running provider. It stops when its test ends.
type Provider struct {
	Issuer   string
	Down     atomic.Bool // It answers every request with 503.
	Requests atomic.Int64

	t    testing.TB
	mu   sync.Mutex
	mock *mockoidc.MockOIDC
}

// Start starts a provider whose sign-ins give tokens of some lifetime.
func Start(t testing.TB, lifetime time.Duration) *Provider {
	mock, err := mockoidc.NewServer(nil)
	p := &Provider{t: t, mock: mock}
	p.must(err)
	mock.AccessTTL = lifetime
	p.must(mock.AddMiddleware(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.Requests.Add(1)
			if p.Down.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			next.ServeHTTP(w, r)
		})
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	p.must(err)
	p.must(mock.Start(listener, nil))
	t.Cleanup(func() { _ = mock.Server.Close() })
	p.Issuer = mock.Issuer()
	return p
}

func (p *Provider) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// Flags returns the flags of a server that trusts the provider under some rules.
func (p *Provider) Flags(rules string) []string {
	file := func(text string) string {
		path := filepath.Join(p.t.TempDir(), "file")
		p.must(os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	return []string{
		"--oidc-issuer=" + p.Issuer, "--oidc-audience=" + Audience, "--oidc-rules=" + file(rules),
		"--oidc-client-id=" + p.mock.ClientID, "--oidc-client-secret-file=" + file(p.mock.ClientSecret+"\n"),
	}
}

// Claims returns those of the subject "job" for an hour, with some changes.
func (p *Provider) Claims(changes map[string]any) jwt.MapClaims {
	claims := jwt.MapClaims{"iss": p.Issuer, "aud": Audience, "sub": "job", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, changes)
	return claims
}

// Token signs [Provider.Claims].
func (p *Provider) Token(changes map[string]any) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	token, err := p.mock.Keypair.SignJWT(p.Claims(changes))
	p.must(err)
	return token
}

// Rotate withdraws the provider's key and publishes a new one.
func (p *Provider) Rotate() {
	key, err := mockoidc.RandomKeypair(2048)
	p.must(err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mock.Keypair = key
}
