package oidc

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/varve-io/varve/meta"
)

const (
	// refreshEvery is how long a key that the provider has withdrawn can still be trusted.
	refreshEvery = time.Minute
	// refetchPause is the least time between two fetches, because anyone can present an unknown key id.
	refetchPause = time.Second
	fetchTimeout = 5 * time.Second
	maxKeyBytes  = 1 << 20
)

// checkURL refuses an address at which others on the network could answer for a provider.
func checkURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !loopback(u.Hostname())) {
		return fmt.Errorf("%q is not an https:// URL", address)
	}
	return nil
}

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// secureTransport applies checkURL also to redirects and to the addresses that a provider names.
type secureTransport struct{ *http.Transport }

func (t secureTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkURL(r.URL.Redacted()); err != nil {
		return nil, err
	}
	return t.Transport.RoundTrip(r)
}

// issuer is one provider.
type issuer struct {
	url       string
	client    *http.Client
	published atomic.Pointer[published] // Never nil.
	wanted    chan struct{}

	mu   sync.Mutex
	next *fetch // It has not begun yet.
}

// published is what a provider said at the last successful fetch.
type published struct {
	endpoint oauth2.Endpoint
	scopes   []string
	keys     map[thumbprint]jose.JSONWebKey
}

// thumbprint identifies a public key and its id.
type thumbprint string

type fetch struct {
	done chan struct{}
	err  error
}

func newIssuer(address string, roots *x509.CertPool) *issuer {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	is := &issuer{
		url: address, client: &http.Client{Transport: secureTransport{transport}, Timeout: fetchTimeout},
		wanted: make(chan struct{}, 1), next: &fetch{done: make(chan struct{})},
	}
	is.published.Store(&published{})
	return is
}

// run fetches the keys until ctx ends, and reports each outcome.
func (is *issuer) run(ctx context.Context, report func(error)) {
	for ctx.Err() == nil {
		is.mu.Lock()
		current := is.next
		is.next = &fetch{done: make(chan struct{})}
		is.mu.Unlock()
		current.err = is.load(ctx)
		if ctx.Err() == nil {
			report(current.err)
		}
		close(current.done)
		wait(ctx, refetchPause, nil)
		wait(ctx, refreshEvery-refetchPause, is.wanted)
	}
}

func wait(ctx context.Context, d time.Duration, early <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	case <-early:
	}
}

// refresh waits for a fetch that begins after the call.
func (is *issuer) refresh(ctx context.Context) error {
	is.mu.Lock()
	next := is.next
	is.mu.Unlock()
	select {
	case is.wanted <- struct{}{}:
	default:
	}
	select {
	case <-next.done:
		if next.err == nil {
			return nil
		}
	case <-time.After(refetchPause + fetchTimeout):
	case <-ctx.Done():
	}
	return is.unavailable()
}

// unavailable leaves out the cause, which may name internal addresses.
func (is *issuer) unavailable() error {
	return meta.Errorf(meta.ErrUnavailable, "the broker cannot reach the identity provider %s: try again; the broker's log has the cause", is.url)
}

func (is *issuer) load(ctx context.Context) error {
	provider, err := gooidc.NewProvider(gooidc.ClientContext(ctx, is.client), is.url)
	if err != nil {
		return err
	}
	var discovery struct {
		Keys   string   `json:"jwks_uri"`
		Scopes []string `json:"scopes_supported"`
	}
	if err := provider.Claims(&discovery); err != nil {
		return err
	}
	keys, err := is.loadKeys(ctx, discovery.Keys)
	if err != nil {
		return fmt.Errorf("reading the keys at %s: %w", discovery.Keys, err)
	}
	is.published.Store(&published{provider.Endpoint(), discovery.Scopes, keys})
	return nil
}

// loadKeys stands in for the library's key set, which asks the provider after every wrong signature,
// and otherwise trusts a withdrawn key for ever.
func (is *issuer) loadKeys(ctx context.Context, address string) (map[thumbprint]jose.JSONWebKey, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := is.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(response.Status)
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(response.Body, maxKeyBytes)).Decode(&set); err != nil || set.Keys == nil {
		return nil, errors.New("the response is not a JSON Web Key Set")
	}
	keys := map[thumbprint]jose.JSONWebKey{}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) != nil || !key.IsPublic() || !slices.Contains([]string{"", "sig"}, key.Use) {
			continue // A set may also have keys of other kinds.
		}
		if sum, err := key.Thumbprint(crypto.SHA256); err == nil {
			keys[thumbprint(string(sum)+key.KeyID)] = key
		}
	}
	return keys, nil
}

// signer finds the published key that has made a signature.
func (is *issuer) signer(signed *jose.JSONWebSignature) (thumbprint, crypto.PublicKey) {
	header := signed.Signatures[0].Header
	for id, key := range is.published.Load().keys {
		if header.KeyID != "" && header.KeyID != key.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		if _, err := signed.Verify(key); err == nil {
			return id, key.Key
		}
	}
	return "", nil
}
