package access

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/varve-io/varve/meta"
)

const (
	// MaxJWTLifetime is the longest time for which a JWT is valid.
	MaxJWTLifetime     = time.Hour
	defaultJWTLifetime = 15 * time.Minute

	jwtIssuer = "varve"
	// maxJWTBytes is above the size of a JWT with the largest scopes.
	maxJWTBytes = 3 * maxScopeBytes
	// maxCachedJWTs bounds the memory of verified JWTs.
	maxCachedJWTs = 4096
)

// claims are the payload of a JWT. The subject is the id of the token that obtained it.
type claims struct {
	jwt.RegisteredClaims
	Scope   string `json:"scope"`   // Separated by spaces.
	Binding string `json:"binding"` // See [bindingOf].
}

// JWT is a signed credential with its rights.
type JWT struct {
	Text    string
	Scopes  []string
	Expires meta.Micros
}

// IssueJWT signs a JWT for the holder of a token. A nil lifetime selects the default.
func (a *Authority) IssueJWT(ctx context.Context, p Principal, texts []string, lifetime *time.Duration) (JWT, error) {
	who, err := a.holder(ctx, p)
	if err != nil {
		return JWT{}, err
	}
	wanted, err := a.jwtScopes(who, texts)
	if err != nil {
		return JWT{}, err
	}
	if err := a.checkGroupScopes(who, wanted); err != nil {
		return JWT{}, err
	}
	if lifetime != nil && *lifetime > MaxJWTLifetime {
		return JWT{}, meta.Invalidf("the lifetime of a JWT is at most 1h: use a token for longer work")
	}
	now := a.opts.Now()
	expires, err := a.expiry(who, now, lifetime)
	if err != nil {
		return JWT{}, err
	}
	if usual := meta.MicrosOf(now.Add(defaultJWTLifetime)); lifetime == nil && (expires == 0 || expires > usual) {
		expires = usual
	}
	c := claims{Scope: strings.Join(wanted.strings(), " "), Binding: who.binding, RegisteredClaims: jwt.RegisteredClaims{
		Issuer: jwtIssuer, Subject: who.id, ID: rand.Text(), IssuedAt: jwt.NewNumericDate(now), ExpiresAt: jwt.NewNumericDate(expires.Time()),
	}}
	text, err := a.sign(c)
	Note(ctx, "issued_jwt", c.ID)
	Note(ctx, "scopes", c.Scope)
	return JWT{Text: text, Scopes: wanted.strings(), Expires: meta.MicrosOf(c.ExpiresAt.Time)}, err
}

func (a *Authority) sign(c jwt.Claims) (string, error) {
	unsigned := jwt.NewWithClaims(jwt.SigningMethodEdDSA, c)
	unsigned.Header["kid"] = a.key.ID
	return unsigned.SignedString(a.signingKey)
}

// parseJWT checks only that a broker of this cluster has signed a JWT.
func (s *state) parseJWT(text string, c jwt.Claims) error {
	_, err := jwt.ParseWithClaims(text, c, func(t *jwt.Token) (any, error) {
		if id, _ := t.Header["kid"].(string); s.keys[id] != nil {
			return s.keys[id], nil
		}
		return nil, errors.New("unknown key")
	}, jwt.WithValidMethods([]string{jwt.SigningMethodEdDSA.Alg()}), jwt.WithStrictDecoding(), jwt.WithoutClaimsValidation(), jwt.WithJSONNumber())
	return err
}

// jwtScopes returns the scopes of a new JWT. It never has the verb tokens, because it has no row
// under which a token could be issued.
func (a *Authority) jwtScopes(who *identity, texts []string) (wanted scopes, err error) {
	if len(texts) == 0 {
		return nil, meta.Invalidf("a JWT needs at least one scope, such as read:logs/app")
	}
	given, err := parseScopes(texts)
	if err != nil {
		return nil, err
	}
	for _, s := range given {
		if s.verbs &^= Tokens.bit(); s.verbs != 0 {
			wanted = append(wanted, s)
		}
	}
	if len(wanted) == 0 {
		return nil, meta.Invalidf("a JWT cannot have the verb tokens: give a scope with another verb")
	}
	if missing, ok := who.scopes.lacking(wanted, 0); ok {
		return nil, a.denied("%s cannot pass on %s, which it does not have: ask for narrower scopes", who, missing)
	}
	return wanted, nil
}

// jwtCache remembers verified JWTs, because a signature takes far longer to check than a hash.
type jwtCache struct {
	mu       sync.RWMutex
	verified map[digest]*identity
}

// verify returns the identity of a JWT that a broker of this cluster signed, or that was added, or nil.
// The caller checks the expiry and the token.
func (cache *jwtCache) verify(s *state, text string, d digest) *identity {
	if strings.Count(text, ".") != 2 {
		return nil
	}
	cache.mu.RLock()
	who := cache.verified[d]
	cache.mu.RUnlock()
	if who != nil || len(text) > maxJWTBytes {
		return who
	}
	var c claims
	if s.parseJWT(text, &c) != nil || c.Issuer != jwtIssuer || c.ExpiresAt == nil {
		return nil
	}
	who = &identity{
		kind: kindJWT, id: c.Subject, digest: d, binding: c.Binding, jwtID: c.ID,
		scopes: storedScopes(strings.Fields(c.Scope)), expires: meta.MicrosOf(c.ExpiresAt.Time),
	}
	cache.add(who)
	return who
}

func (cache *jwtCache) add(who *identity) {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.verified == nil || len(cache.verified) >= maxCachedJWTs {
		cache.verified = map[digest]*identity{}
	}
	cache.verified[who.digest] = who
}

// IsReadOnlyJWT reports whether the credential that [Authority.Admit] checked for ctx is a JWT that
// allows nothing but reading. Only such a credential may be part of a URL.
func IsReadOnlyJWT(ctx context.Context) bool {
	c, _ := ctx.Value(callKey{}).(*call)
	if c == nil || c.who == nil || c.who.kind != kindJWT {
		return false
	}
	return !slices.ContainsFunc(c.who.scopes, func(s scope) bool { return s.verbs != Read.bit() })
}
