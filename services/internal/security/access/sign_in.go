package access

import (
	"context"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// signInIssuer marks the JWTs in which a broker confirms what a provider has said about a person.
const signInIssuer = "varve-sign-in"

type signInClaims struct {
	jwt.RegisteredClaims
	Provided oidc.Claims `json:"claims"`
}

// SignIns returns the authority's part of signing in.
func (a *Authority) SignIns() oidc.Gate { return signIns{a} }

type signIns struct{ authority *Authority }

func (s signIns) Refused(ctx context.Context, address string, header map[string][]string) {
	s.authority.auditLogin(ctx, OriginOf(address, header), s.authority.refuse(invalidToken()))
}

func (s signIns) Admit(ctx context.Context, address string, header map[string][]string, token string) error {
	_, release, err := s.authority.Admit(ctx, Bearer(token), OriginOf(address, header))
	if err == nil {
		release()
	}
	return err
}

func (s signIns) Sign(_ context.Context, claims oidc.Claims, expires time.Time) (string, error) {
	a := s.authority
	if state := a.state.Load(); state == nil || state.keys[a.key.ID] == nil {
		return "", meta.Errorf(meta.ErrUnavailable, "broker %s cannot use the catalog to complete the sign-in: try again, or use another broker", a.opts.Broker)
	}
	return a.sign(signInClaims{jwt.RegisteredClaims{Issuer: signInIssuer, Subject: claims.Text("sub"), ExpiresAt: jwt.NewNumericDate(expires)}, claims})
}

// verifySignIn is [oidc.Verifier.Verify] for a token whose issuer is signInIssuer.
func (a *Authority) verifySignIn(ctx context.Context, token string, now time.Time) (*oidc.Caller, error) {
	var c signInClaims
	err := a.state.Load().parseJWT(token, &c)
	if err != nil { // Its broker may have started a moment ago.
		if err := a.syncForCaller(ctx); err != nil {
			return nil, err
		}
		err = a.state.Load().parseJWT(token, &c)
	}
	if err != nil || c.ExpiresAt == nil {
		return nil, meta.Errorf(meta.ErrUnauthenticated, `the sign-in is not signed with a current key of this cluster: sign in again, as with "varve login"`)
	}
	return a.opts.Providers.Resume(c.Provided, c.ExpiresAt.Time, now)
}
