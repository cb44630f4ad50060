package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// CheckRuleScopes validates the scopes that a rule gives to the callers of an identity provider.
func CheckRuleScopes(texts []string) error {
	for _, text := range texts {
		if verbs, _, _ := strings.Cut(text, ":"); slices.Contains(strings.Split(verbs, ","), string(Tokens)) {
			return errors.New("a rule cannot give the verb tokens, because a token would outlive the sign-in of its issuer")
		}
	}
	_, err := parseScopes(texts)
	return err
}

// identifyAtProvider is identify for the token of an identity provider. It returns
// [oidc.ErrOtherIssuer] for any other credential.
func (a *Authority) identifyAtProvider(ctx context.Context, token string) (*identity, error) {
	var caller *oidc.Caller
	issuer, err := oidc.Unverified(token).Text("iss"), oidc.ErrOtherIssuer
	switch {
	case issuer == "" || issuer == jwtIssuer:
		return nil, err
	case issuer == certificateIssuer:
		return a.identifyByCertificate(ctx, token)
	case a.opts.Providers == nil:
	case issuer == signInIssuer:
		caller, err = a.verifySignIn(ctx, token, a.opts.Now())
	default:
		caller, err = a.opts.Providers.Verify(ctx, token, a.opts.Now())
	}
	switch {
	case errors.Is(err, oidc.ErrOtherIssuer):
		return nil, a.refuse(&refusal{reason: reasonInvalid, message: fmt.Sprintf("the token is not valid: its issuer %.200q is not in this broker's --oidc-issuer", issuer)})
	case errors.Is(err, oidc.ErrExpired):
		return nil, fmt.Errorf("%w: %w", oidc.ErrExpired, a.refuse(&refusal{reason: reasonExpired, message: `ask the provider for a new one, or run "varve login"`}))
	case errors.Is(err, meta.ErrUnauthenticated):
		return nil, a.refuse(&refusal{reason: reasonInvalid, message: err.Error()})
	case err != nil:
		return nil, err
	}
	who := identityByRules(token, caller)
	if len(who.scopes) == 0 {
		message := fmt.Sprintf("no rule gives %s a scope (issuer %s: %s): ask an administrator to add one to --oidc-rules", who, caller.Issuer(), caller.Mismatch())
		return nil, a.refuse(&refusal{reasonDenied, message, who})
	}
	a.jwts.add(who)
	return who, nil
}

// identityByRules returns the identity of a caller whose scopes come from rules.
func identityByRules(credential string, caller *oidc.Caller) *identity {
	who := &identity{kind: kindProvider, digest: digestOf(credential), expires: meta.MicrosOf(caller.Expires), caller: caller}
	for _, s := range storedScopes(caller.Scopes) {
		s.verbs &^= Tokens.bit()
		if !slices.Contains(who.scopes, s) {
			who.scopes = append(who.scopes, s)
		}
	}
	return who
}

// SignInProblems lists what is wrong with the identity providers and the files of rules. The Authority may be nil.
func (a *Authority) SignInProblems() (list []problem.Problem) {
	if a == nil {
		return nil
	}
	if a.opts.Providers != nil {
		list = a.opts.Providers.Problems()
	}
	if a.opts.Certificates != nil {
		list = append(list, a.opts.Certificates.Problems()...)
	}
	return list
}

// checkCaller is state.check for the token of an identity provider, which was valid earlier.
func checkCaller(who *identity, now time.Time) *refusal {
	if who.expired(now) || who.caller.Outdated() {
		credential := "the token of "
		if who.serial != "" {
			credential = "the certificate of "
		}
		return &refusal{reasonRenew, credential + who.String() + " is no longer valid, or its scopes have changed: connect again with a current one", who}
	}
	return nil
}
