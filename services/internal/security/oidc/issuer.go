package oidc

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/textfile"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// refreshEvery is how long a key that the provider has withdrawn can still be trusted.
	refreshEvery = time.Minute
	// refetchPause is the least time between two fetches, because anyone can present an unknown key id.
	refetchPause = time.Second
	fetchTimeout = 5 * time.Second
	// retryEvery replaces refreshEvery after a failure, so that the status soon shows a recovery.
	retryEvery       = 10 * time.Second
	maxResponseBytes = 1 << 20
	// kubernetesKeys is the path at which a Kubernetes API server has its keys.
	kubernetesKeys = "/openid/v1/jwks"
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
type secureTransport struct {
	next          http.RoundTripper
	token, origin string // The token is sent to this origin, and to no other.
}

func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

func (t secureTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkURL(r.URL.Redacted()); err != nil {
		return nil, err
	}
	if t.token != "" && originOf(r.URL.String()) == t.origin {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+t.token)
	}
	return t.next.RoundTrip(r)
}

// withToken returns a client that presents a token to the origin of an address.
func (is *issuer) withToken(address, token string) *http.Client {
	return &http.Client{Transport: secureTransport{is.transport, token, originOf(address)}, Timeout: fetchTimeout}
}

// statusError is an HTTP status other than 200.
type statusError int

func (s statusError) Error() string { return fmt.Sprint(int(s), " ", http.StatusText(int(s))) }

func (s statusError) temporary() bool {
	return s >= http.StatusInternalServerError || s == http.StatusTooManyRequests
}

func get(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, statusError(response.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return bytes.TrimSpace(body), err
}

// issuer is one provider.
type issuer struct {
	url       string
	tokenFile string // It may be empty.
	transport http.RoundTripper
	client    *http.Client
	problem   atomic.Pointer[string]    // Nil unless the last fetch has failed.
	published atomic.Pointer[published] // Never nil.
	wanted    chan struct{}

	mu   sync.Mutex
	next *fetch // It has not begun yet.
}

// published is what a provider said at the last successful fetch.
type published struct {
	endpoint oauth2.Endpoint
	userInfo string
	scopes   []string
	keys     map[thumbprint]jose.JSONWebKey
}

// thumbprint identifies a public key and its id.
type thumbprint string

type fetch struct {
	done chan struct{}
	err  error
}

func newIssuer(address string, o Options) *issuer {
	is := &issuer{
		url: address, tokenFile: o.TokenFiles[address], transport: o.Transport,
		wanted: make(chan struct{}, 1), next: &fetch{done: make(chan struct{})},
	}
	if is.transport == nil {
		is.transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: o.Roots}, DisableKeepAlives: true}
	}
	is.client = is.withToken(address, "")
	is.published.Store(&published{})
	return is
}

// run fetches the keys until ctx ends, and reports each outcome.
func (is *issuer) run(ctx context.Context, report func(error)) {
	_ = job.Periodic{
		Name: job.OIDC, Wake: is.wanted, Spacing: refetchPause, Quiet: true,
		Next: func() time.Duration {
			if is.problem.Load() != nil {
				return retryEvery
			}
			return refreshEvery
		},
		Pass: func(ctx context.Context) error {
			is.mu.Lock()
			current := is.next
			is.next = &fetch{done: make(chan struct{})}
			is.mu.Unlock()
			current.err = is.load(ctx)
			if ctx.Err() == nil {
				report(current.err)
			}
			close(current.done)
			return current.err
		},
	}.Run(ctx) // No pass ends the job.
}

// refresh waits for a fetch that begins after the call.
func (is *issuer) refresh(ctx context.Context) error {
	is.mu.Lock()
	next := is.next
	is.mu.Unlock()
	job.Notify(is.wanted)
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
	client := is.client
	if is.tokenFile != "" {
		token, err := textfile.Read(is.tokenFile) // Kubernetes replaces it before it expires.
		if err != nil {
			return err
		}
		client = is.withToken(is.url, strings.TrimSpace(string(token)))
	}
	body, err := get(ctx, client, strings.TrimSuffix(is.url, "/")+"/.well-known/openid-configuration")
	var discovery struct {
		gooidc.ProviderConfig
		Scopes []string `json:"scopes_supported"`
	}
	switch {
	case errors.Is(err, statusError(http.StatusUnauthorized)), errors.Is(err, statusError(http.StatusForbidden)):
		return fmt.Errorf("discovery: %w: put a valid token into --oidc-discovery-token-file", err)
	case err != nil:
		return fmt.Errorf("discovery: %w", err)
	case json.Unmarshal(body, &discovery) != nil:
		return errors.New("the response is not a discovery document")
	case discovery.IssuerURL != is.url:
		return fmt.Errorf("it names itself %.200q: --oidc-issuer must be exactly that", discovery.IssuerURL)
	}
	address := discovery.JWKSURL
	// By default, an API server names its keys by its IP address, to which the token is not sent.
	if is.tokenFile != "" && address == originOf(address)+kubernetesKeys {
		address = originOf(is.url) + kubernetesKeys
	}
	keys, err := loadKeys(ctx, client, address)
	if err != nil {
		return fmt.Errorf("reading the keys at %.200q: %w", address, err)
	}
	is.published.Store(&published{oauth2.Endpoint{AuthURL: discovery.AuthURL, TokenURL: discovery.TokenURL}, discovery.UserInfoURL, discovery.Scopes, keys})
	return nil
}

// loadKeys stands in for the library's key set, which asks the provider after every wrong signature,
// and otherwise trusts a withdrawn key for ever.
func loadKeys(ctx context.Context, client *http.Client, address string) (map[thumbprint]jose.JSONWebKey, error) {
	body, err := get(ctx, client, address)
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(body, &set); err != nil || set.Keys == nil {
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

// verify is signer that also looks for a new key. The refusal calls the signed text what.
func (is *issuer) verify(ctx context.Context, signed *jose.JSONWebSignature, what string) (thumbprint, crypto.PublicKey, error) {
	id, key := is.signer(signed)
	if key == nil {
		if err := is.refresh(ctx); err != nil {
			return "", nil, err
		}
		if id, key = is.signer(signed); key == nil {
			return "", nil, refuse("%s is not signed with a current key of %s: ask for a new one", what, is.url)
		}
	}
	return id, key, nil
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
