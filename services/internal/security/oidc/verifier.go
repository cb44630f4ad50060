package oidc

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
)

// maxTokenBytes leaves space for some hundred groups, and fits into Kafka's login request.
const maxTokenBytes = 24 << 10

// Options configure a [Verifier].
type Options struct {
	Issuers        []string
	Audiences      []string // A token needs one of these. One of the first issuer may have Client.ID instead.
	MachineClients []string // A token without an audience needs one of these as its client_id.
	NameClaims     []string // The first of these that a caller has is its name, or else the subject.
	Rules          *RuleFile
	TokenFiles     map[string]string // By issuer, the file with the token that its discovery needs.
	Transport      http.RoundTripper // It replaces the network in tests.
	Roots          *x509.CertPool    // Nil means the system's.
	Client         Client            // For the first issuer. Without an id, people cannot sign in through a broker.
	Logger         *slog.Logger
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
		v.issuers = append(v.issuers, newIssuer(address, o))
	}
	return v, nil
}

// Metrics returns the verifier's metrics.
func (v *Verifier) Metrics() prometheus.Collector { return v.up }

// Run keeps the providers' keys and the rules current until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, is := range v.issuers {
		up := v.up.WithLabelValues(is.url)
		running.Go(func() {
			is.run(ctx, func(err error) {
				if err == nil {
					up.Set(1)
					is.problem.Store(nil)
					return
				}
				up.Set(0)
				if is.problem.Swap(new(fmt.Sprintf("cannot reach the identity provider %s: %.500s", is.url, err))) == nil {
					v.opts.Logger.Warn("cannot fetch the keys of an identity provider; only the keys known so far are accepted",
						"issuer", is.url, "error", fmt.Sprintf("%.500s", err))
				}
			})
		})
	}
	v.opts.Rules.Follow(ctx, v.opts.Logger)
	running.Wait()
}

// Rules returns the file of rules.
func (v *Verifier) Rules() *RuleFile { return v.opts.Rules }

// Problems lists the providers that cannot be reached, and a file of rules that cannot be used.
func (v *Verifier) Problems() (list []problem.Problem) {
	add := func(kind problem.Kind, text *string) {
		if text != nil {
			list = append(list, problem.New(kind, "%s", strings.ToValidUTF8(*text, "?")))
		}
	}
	for _, is := range v.issuers {
		add(problem.SignIn, is.problem.Load())
	}
	return append(list, v.opts.Rules.Problems()...)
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
	claims := Unverified(token)
	is := v.issuerOf(claims)
	if is == nil {
		return nil, ErrOtherIssuer
	}
	signed, err := jose.ParseSignedCompact(token, algorithms())
	if _, wrong := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); wrong {
		return nil, refuse("the token's algorithm is not accepted: have %s sign with RSA, ECDSA or EdDSA", is.url)
	} else if err != nil {
		return nil, refuse("the token of %s is not valid: its header or signature is malformed", is.url)
	}
	id, key, err := is.verify(ctx, signed, "the token")
	if err != nil {
		return nil, err
	}
	checked, err := gooidc.NewVerifier(is.url, &gooidc.StaticKeySet{PublicKeys: []crypto.PublicKey{key}}, &gooidc.Config{
		SkipClientIDCheck: true, SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm}, Now: func() time.Time { return now },
	}).Verify(ctx, token)
	switch _, expired := errors.AsType[*gooidc.TokenExpiredError](err); {
	case claims["exp"] == nil:
		return nil, refuse("the token has no expiry: have %s add the claim exp", is.url)
	case expired:
		return nil, refuse("%w", ErrExpired)
	case err != nil:
		return nil, refuse("the token of %s is not valid: %.200s", is.url, err)
	case claims.Text("sub") == "":
		return nil, refuse("the token has no subject: have %s add the claim sub", is.url)
	}
	caller := v.newCaller(is, claims, checked.Expiry)
	caller.key = id
	return caller, v.checkAudience(is, claims)
}

// ErrExpired is wrapped by the refusal of a token that was valid earlier.
var ErrExpired = errors.New("the token has expired")

// issuerOf returns the provider that some claims name, or nil.
func (v *Verifier) issuerOf(claims Claims) *issuer {
	for _, is := range v.issuers {
		if claims.Text("iss") == is.url {
			return is
		}
	}
	return nil
}

// includes reports whether a claim is a text, or a list with it.
func includes(claim any, text string) bool {
	list, _ := claim.([]any)
	return claim == text || slices.Contains(list, any(text))
}

func (v *Verifier) checkAudience(is *issuer, claims Claims) error {
	audiences := v.opts.Audiences
	if is == v.issuers[0] && v.opts.Client.ID != "" {
		audiences = append(slices.Clip(audiences), v.opts.Client.ID)
	}
	switch audience, client := claims["aud"], claims.Text("client_id"); {
	case slices.ContainsFunc(audiences, func(a string) bool { return includes(audience, a) }):
	case audience != nil:
		return refuse("the token of %s is for another audience: its claim aud is %.200q, and this cluster accepts %q", is.url, fmt.Sprint(audience), audiences)
	case client == "":
		return refuse("the token of %s has no claim aud, so it may be for another audience: this cluster accepts %q", is.url, audiences)
	case !slices.Contains(v.opts.MachineClients, client):
		return refuse("the token of %s has no claim aud, and its client_id %.200q is not in --oidc-machine-client", is.url, client)
	}
	return nil
}
