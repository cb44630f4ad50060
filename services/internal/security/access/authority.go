package access

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/clientcert"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// Options configure an [Authority]. Broker is required.
type Options struct {
	Broker meta.BrokerID
	// Optional gives a caller without a credential every right except that to manage tokens. A
	// cluster uses it while its clients move to tokens.
	Optional  bool
	Providers *oidc.Verifier // May be nil. [Authority.Run] runs it.
	// Certificates checks the certificates of Kafka clients. It may be nil. [Authority.Run] runs it.
	Certificates *clientcert.Verifier
	Logger       *slog.Logger
	Audit        slog.Handler          // Nil sends the audit lines to Logger.
	Metrics      prometheus.Registerer // May be nil.
	Now          func() time.Time      // The wall clock by which credentials expire.
}

// Authority checks credentials against the catalog's tokens, and issues and revokes tokens. It is
// the [Authorizer] of a server with --auth, and is safe for concurrent use.
//
// A nil Authority stands for a server without tokens in the methods that say so.
type Authority struct {
	opts    Options
	catalog *catalog.Catalog // Set by Open, before the first state.

	signingKey              ed25519.PrivateKey
	peerSecret, recoveryKey string
	key                     catalog.BrokerKey           // The public parts of those three.
	renewKey                func(context.Context) error // Only Open and then Run use it.

	state     atomic.Pointer[state]     // Nil until Open has read the catalog.
	confirmed atomic.Pointer[time.Time] // The state was current at this time.
	reading   chan struct{}             // Held while the state is compared or replaced.
	writing   chan struct{}             // Held during a change, so that local changes do not conflict.

	jwts      jwtCache
	audit     auditLog
	ruleFiles []*ruleFile

	mu    sync.Mutex
	calls map[*call]*state // The calls in progress, each with the state that last allowed it.

	refusals                       *prometheus.CounterVec
	anonymous, ended, syncFailures prometheus.Counter
}

// New returns an authority that refuses every credential until [Authority.Open] has succeeded.
func New(o Options) *Authority {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	public, private, _ := ed25519.GenerateKey(nil) // The system's random source never fails.
	a := &Authority{
		opts: o, signingKey: private, peerSecret: newSecret(peerPrefix), recoveryKey: newSecret(recoveryPrefix),
		reading: make(chan struct{}, 1), writing: make(chan struct{}, 1), calls: map[*call]*state{}, audit: newAuditLog(o),
		refusals: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_auth_refusals_total", Help: "Requests that were refused because of their token, by reason.",
		}, []string{"reason"}),
		anonymous: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_auth_anonymous_requests_total", Help: "Requests without a token that --auth=optional allowed.",
		}),
		ended: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_auth_ended_calls_total", Help: "Calls and sessions that were ended because their token was revoked or expired.",
		}),
		syncFailures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_auth_catalog_failures_total", Help: "Failed attempts to read or change the tokens in the catalog.",
		}),
	}
	a.key = catalog.BrokerKey{
		ID: digestOf(string(public)).String()[:16], Broker: o.Broker, Public: public,
		PeerHash: digestOf(a.peerSecret).String(), RecoveryHash: digestOf(a.recoveryKey).String(),
	}
	if o.Providers != nil {
		a.ruleFiles = append(a.ruleFiles, &ruleFile{RuleFile: o.Providers.Rules()})
	}
	if o.Certificates != nil {
		a.ruleFiles = append(a.ruleFiles, &ruleFile{RuleFile: o.Certificates.Rules()})
	}
	for _, reason := range []string{reasonMissing, reasonInvalid, reasonExpired, reasonDisabled, reasonDenied, reasonCutOff} {
		a.refusals.WithLabelValues(reason)
	}
	if o.Metrics != nil {
		o.Metrics.MustRegister(a.refusals, a.anonymous, a.ended, a.syncFailures, a.audit.lines)
		if o.Providers != nil {
			o.Metrics.MustRegister(o.Providers.Metrics())
		}
	}
	return a
}

// Broker returns the principal of this broker's own calls, which has every right except that to
// manage tokens. It is anonymous for a nil Authority.
func (a *Authority) Broker() Principal {
	if a == nil {
		return Principal{}
	}
	return Bearer(a.peerSecret)
}

// Authorize implements [Authorizer].
func (a *Authority) Authorize(ctx context.Context, p Principal, action Action) error {
	callOf(ctx, p).noteAction(action)
	if p.token == "" && a.opts.Optional && action.Verb != Tokens && action.Verb != Self && action.Verb != Recover {
		return nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return err
	}
	// An operator must be able to examine a cluster whose catalog is down, and the brokers must
	// go on replicating. The cluster operations that change something need the catalog anyway.
	if who.kind != kindPeer && !action.Verb.Operates() && time.Since(*a.confirmed.Load()) > staleAfter && !continuing(ctx) {
		if err := a.syncForCaller(ctx); err != nil {
			return err
		}
		if who, err = a.identify(ctx, p); err != nil {
			return err
		}
	}
	if !who.allows(action) {
		if action.Verb == Work {
			action.Verb = Consume // The refusal names the verb that a scope can have.
		}
		callOf(ctx, p).edit(func(e *auditEntry) { e.refused = new(action) })
		return a.deny(who, action)
	}
	return nil
}

func (who *identity) allows(a Action) bool {
	switch who.kind {
	case kindPeer:
		return a.Verb != Tokens && a.Verb != Self && a.Verb != Recover
	case kindRecovery:
		return a.Verb == Recover
	}
	return a.Verb == Self || who.scopes.allow(a)
}

// deny returns the error for an action that is not allowed. It depends only on the request and
// the credential, so it reveals nothing about what exists.
func (a *Authority) deny(who *identity, action Action) error {
	switch action.Verb {
	case Peer:
		return a.denied("%s is not allowed to make this call: only brokers are", who)
	case Recover:
		return a.denied("%s cannot replace the root token: run \"varve token root --data DIR\" on a broker's machine", who)
	case Self:
		return a.denied("%s is not a token: use a token for this call", who)
	case Describe:
		return a.denied("%s has no scope that includes %s: use a token that has one", who, action.target())
	case Tokens:
		return a.denied("%s is not allowed to manage tokens: use a token with the verb tokens", who)
	case Monitor:
		return a.denied("%s is not allowed to do this: use a token with the scope cluster:* or monitor:*", who)
	case Group:
		return a.denyGroup(who, action)
	case Cluster:
		action = Action{Verb: Cluster}
	}
	return a.denied("%s is not allowed to do this: use a token with the scope %s:%s", who, action.Verb, action.target())
}

func (a *Authority) denied(format string, args ...any) error {
	a.refusals.WithLabelValues(reasonDenied).Inc()
	return meta.Errorf(meta.ErrDenied, format, args...)
}

var errStarting = meta.Errorf(meta.ErrUnavailable, "the broker is starting and cannot check tokens yet: try again")

// identify returns what a principal's credential stands for, if it is valid.
func (a *Authority) identify(ctx context.Context, p Principal) (*identity, error) {
	if p.token == "" {
		return nil, a.refuse(missingToken())
	}
	s := a.state.Load()
	if s == nil {
		return nil, errStarting
	}
	if c := callOf(ctx, p); c != nil {
		if refused := s.check(c.who, a.opts.Now()); refused == nil {
			return c.who, nil
		} else if refused.reason == reasonRenew {
			return nil, refused
		}
	}
	who, refused := a.lookUp(s, p.token)
	if refused != nil {
		if who, err := a.identifyAtProvider(ctx, p.token); !errors.Is(err, oidc.ErrOtherIssuer) {
			return who, err
		}
	}
	if refused != nil && refused.reason != reasonExpired {
		// Another broker may have issued or enabled the token a moment ago.
		if err := a.syncForCaller(ctx); err != nil {
			return nil, err
		}
		who, refused = a.lookUp(a.state.Load(), p.token)
	}
	if refused != nil {
		return nil, a.refuse(refused)
	}
	return who, nil
}

func (a *Authority) lookUp(s *state, credential string) (*identity, *refusal) {
	d := digestOf(credential)
	who := cmp.Or(s.find(d), s.findSCRAM(credential))
	if who == nil {
		who = a.jwts.verify(s, credential, d)
	}
	if who == nil {
		return nil, invalidToken()
	}
	return who, s.check(who, a.opts.Now())
}

func (a *Authority) refuse(r *refusal) error {
	a.refusals.WithLabelValues(r.reason).Inc()
	return r
}

// Visible returns the targets whose streams an authorized caller may describe. It returns all as
// true instead if the caller may describe everything, and for a nil Authority.
func (a *Authority) Visible(ctx context.Context, p Principal) (targets []Target, all bool, err error) {
	if a == nil || p.token == "" && a.opts.Optional {
		return nil, true, nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return nil, false, err
	}
	if who.kind == kindPeer || who.scopes.verbsOn(Target{Extent: Everything}) != 0 {
		return nil, true, nil
	}
	for _, s := range who.scopes {
		if !s.isGroup() {
			targets = append(targets, s.target)
		}
	}
	return targets, false, nil
}

// VisibleNamespaces is [Authority.Visible] for the names of namespaces, which it sorts.
func (a *Authority) VisibleNamespaces(ctx context.Context, p Principal) (names []string, all bool, err error) {
	if a == nil || p.token == "" && a.opts.Optional {
		return nil, true, nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return nil, false, err
	}
	if who.kind == kindPeer || who.scopes.verbsOn(Target{Extent: Everything}) != 0 {
		return nil, true, nil
	}
	for _, s := range who.scopes {
		if s.target.Extent != Everything {
			names = append(names, s.target.Namespace)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), false, nil
}
