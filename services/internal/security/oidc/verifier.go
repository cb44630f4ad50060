package oidc

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
)

// maxTokenBytes leaves space for some hundred groups, and fits into Kafka's login request.
const maxTokenBytes = 24 << 10

// Options configure a [Verifier].
type Options struct {
	Issuers   []string
	Audiences []string // A token needs one of these. One of the first issuer may have Client.ID instead.
	Rules     []Rule
	Roots     *x509.CertPool // Nil means the system's.
	Client    Client         // For the first issuer. Without an id, people cannot sign in through a broker.
	Logger    *slog.Logger
}

// Verifier checks the tokens of some providers. It is safe for concurrent use.
type Verifier struct {
	opts    Options
	issuers []*issuer
	up      *prometheus.GaugeVec
}

// New returns a verifier, which knows no keys until [Verifier.Run] has fetched them.
func New(o Options) (*Verifier, error) {
	v := &Verifier{opts: o, up: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "varve_oidc_provider_up", Help: "1 if the last attempt to fetch an identity provider's keys succeeded.",
	}, []string{"issuer"})}
	for _, address := range o.Issuers {
		if err := checkURL(address); err != nil {
			return nil, err
		}
		v.issuers = append(v.issuers, newIssuer(address, o.Roots))
	}
	return v, nil
}

// Metrics returns the verifier's metrics.
func (v *Verifier) Metrics() prometheus.Collector { return v.up }

// Run keeps the providers' keys current until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, is := range v.issuers {
		failing, up := false, v.up.WithLabelValues(is.url)
		running.Go(func() {
			is.run(ctx, func(err error) {
				if err == nil {
					up.Set(1)
				} else if !failing {
					up.Set(0)
					v.opts.Logger.Warn("cannot fetch the keys of an identity provider; only the keys known so far are accepted",
						"issuer", is.url, "error", fmt.Sprintf("%.500s", err))
				}
				failing = err != nil
			})
		})
	}
	running.Wait()
}

// Caller is the holder of a valid token.
type Caller struct {
	Subject string
	Name    string // The verified email address, or else the subject.
	Scopes  []string
	Expires time.Time

	nonce  string
	issuer *issuer
	key    thumbprint
}

// Issuer returns the URL of the caller's provider.
func (c *Caller) Issuer() string { return c.issuer.url }

// Withdrawn reports whether the provider no longer publishes the key that signed the token.
func (c *Caller) Withdrawn() bool {
	_, published := c.issuer.published.Load().keys[c.key]
	return !published
}

// ErrOtherIssuer says that a credential does not claim to come from any of the providers.
var ErrOtherIssuer = errors.New("the token is not from a configured identity provider")

func refuse(format string, args ...any) error {
	return meta.Errorf(meta.ErrUnauthenticated, format, args...)
}

// algorithms returns those with a public key.
func algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	}
}

// Verify checks a token at a time. The error is [ErrOtherIssuer], meta.ErrUnauthenticated or meta.ErrUnavailable.
// The caller may have no scopes.
func (v *Verifier) Verify(ctx context.Context, token string, now time.Time) (*Caller, error) {
	if len(token) > maxTokenBytes {
		return nil, refuse("the token has %d bytes: the maximum is %d", len(token), maxTokenBytes)
	}
	signed, err := jose.ParseSignedCompact(token, algorithms())
	if _, wrong := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); wrong {
		return nil, refuse("the token's algorithm is not accepted: have the provider sign with RSA, ECDSA or EdDSA")
	} else if err != nil {
		return nil, ErrOtherIssuer
	}
	var claims map[string]any
	decoder := json.NewDecoder(bytes.NewReader(signed.UnsafePayloadWithoutVerification()))
	decoder.UseNumber()
	_ = decoder.Decode(&claims) // Without claims it has no issuer.
	i := slices.IndexFunc(v.issuers, func(is *issuer) bool { return claims["iss"] == is.url })
	if i < 0 {
		return nil, ErrOtherIssuer
	}
	caller := &Caller{issuer: v.issuers[i]}
	if err := v.check(ctx, caller, token, signed, now); err != nil {
		return nil, err
	}
	if fmt.Sprint(claims["email_verified"]) != "true" { // Many providers let a user enter any address.
		delete(claims, "email")
	}
	email, _ := claims["email"].(string)
	caller.Name = cmp.Or(email, caller.Subject)
	for _, rule := range v.opts.Rules {
		if rule.Issuer == caller.Issuer() && (pattern{fields: rule.Claims}).matches(claims) {
			caller.Scopes = append(caller.Scopes, rule.Scopes...)
		}
	}
	return caller, nil
}

// ErrExpired is wrapped by the refusal of a token that was valid earlier.
var ErrExpired = errors.New("the token has expired")

// check verifies the signature and the standard claims, and copies those into the caller.
func (v *Verifier) check(ctx context.Context, c *Caller, token string, signed *jose.JSONWebSignature, now time.Time) error {
	var key crypto.PublicKey
	if c.key, key = c.issuer.signer(signed); key == nil { // The provider may have a new key.
		if err := c.issuer.refresh(ctx); err != nil {
			return err
		}
		if c.key, key = c.issuer.signer(signed); key == nil {
			return refuse("the token is not signed with a current key of %s: ask for a new one", c.Issuer())
		}
	}
	checked, err := gooidc.NewVerifier(c.Issuer(), &gooidc.StaticKeySet{PublicKeys: []crypto.PublicKey{key}}, &gooidc.Config{
		SkipClientIDCheck: true, SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm}, Now: func() time.Time { return now },
	}).Verify(ctx, token)
	if _, expired := errors.AsType[*gooidc.TokenExpiredError](err); expired {
		return refuse("%w", ErrExpired)
	} else if err != nil {
		return refuse("the token is not valid: %.200s", err)
	}
	audiences := v.opts.Audiences
	if c.issuer == v.issuers[0] && v.opts.Client.ID != "" {
		audiences = append(slices.Clip(audiences), v.opts.Client.ID)
	}
	if !slices.ContainsFunc(checked.Audience, func(a string) bool { return slices.Contains(audiences, a) }) {
		return refuse("the token is for another audience: ask the provider for one for %s", strings.Join(audiences, " or "))
	}
	if checked.Subject == "" {
		return refuse("the token has no subject: have the provider add the claim sub")
	}
	c.Subject, c.Expires, c.nonce = checked.Subject, checked.Expiry, checked.Nonce
	return nil
}
