package access

import (
	"crypto/ed25519"
	"crypto/subtle"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// rootID is the id of the token under which all others are issued.
const rootID = "root"

// kind is the kind of a credential. The package documentation describes them.
type kind uint8

const (
	kindToken kind = iota
	kindJWT
	kindPeer
	kindRecovery
	kindProvider
)

// identity is what a credential stands for. It never changes.
type identity struct {
	kind    kind
	id      string // The token's id, for a JWT that of its token, and otherwise a broker's name.
	digest  digest // Of the credential.
	scopes  scopes
	expires meta.Micros // Zero means never.

	row     catalog.TokenRow // Only for a token.
	binding string           // See [bindingOf]. Only for a token or a JWT.
	jwtID   string
	caller  *oidc.Caller // Only for the token of an identity provider or a client's certificate, which have no id.
	serial  string       // Only for a client's certificate.
}

// bindingOf returns the value by which a JWT names the secret of its token. A later token with the
// same id has another one.
func bindingOf(hash string) string { return digestOf(hash).String()[:32] }

// String names the credential in messages.
func (who *identity) String() string {
	switch who.kind {
	case kindJWT:
		return "the JWT of token " + who.id
	case kindProvider:
		return strconv.Quote(who.caller.Name)
	case kindPeer:
		return "broker " + who.id
	case kindRecovery:
		return "the recovery key of broker " + who.id
	}
	return "token " + who.id
}

func (who *identity) expired(now time.Time) bool {
	return who.expires != 0 && meta.MicrosOf(now) >= who.expires
}

// state is a copy of the catalog's tokens and keys at one version. It never changes.
type state struct {
	version  string
	tokens   map[string]*identity // By id.
	secrets  map[index]*identity  // All credentials except JWTs.
	keys     map[string]ed25519.PublicKey
	supplied []string

	reserve  sync.Once // It fills in reserved at the first use.
	reserved reservations
}

func newState(set catalog.TokenSet) *state {
	s := &state{
		version: set.Version, supplied: set.Supplied,
		tokens: map[string]*identity{}, secrets: map[index]*identity{}, keys: map[string]ed25519.PublicKey{},
	}
	for _, row := range set.Tokens {
		s.put(row)
	}
	for _, key := range set.Keys {
		if len(key.Public) == ed25519.PublicKeySize {
			s.keys[key.ID] = key.Public
		}
		s.addSecret(key.PeerHash, &identity{kind: kindPeer, id: string(key.Broker)})
		s.addSecret(key.RecoveryHash, &identity{kind: kindRecovery, id: string(key.Broker)})
	}
	return s
}

func (s *state) addSecret(hash string, who *identity) {
	var ok bool
	if who.digest, ok = parseDigest(hash); ok {
		s.secrets[who.digest.index()] = who
	}
}

func (s *state) put(row catalog.TokenRow) {
	s.remove(row.ID)
	who := &identity{id: row.ID, scopes: storedScopes(row.Scopes), expires: row.Expires, row: row, binding: bindingOf(row.Hash)}
	s.tokens[row.ID] = who
	s.addSecret(row.Hash, who)
}

func (s *state) remove(id string) {
	if old := s.tokens[id]; old != nil {
		delete(s.secrets, old.digest.index())
		delete(s.tokens, id)
	}
}

// with returns the state after a change.
func (s *state) with(change catalog.TokenChange, version string) *state {
	next := &state{version: version, tokens: maps.Clone(s.tokens), secrets: maps.Clone(s.secrets), keys: s.keys, supplied: s.supplied}
	for _, id := range change.Delete {
		next.remove(id)
	}
	for _, row := range change.Put {
		next.put(row)
	}
	if change.Supplied != "" {
		next.supplied = append(slices.Clip(s.supplied), change.Supplied)
	}
	return next
}

// find returns the identity of a secret, or nil.
func (s *state) find(d digest) *identity {
	if who := s.secrets[d.index()]; who != nil && subtle.ConstantTimeCompare(who.digest[:], d[:]) == 1 {
		return who
	}
	return nil
}

// refusal is an error that matches meta.ErrUnauthenticated, except for [reasonRenew].
type refusal struct {
	reason  string // The label in the metrics.
	message string
	who     *identity // Nil unless the credential is known.
}

func (r *refusal) Error() string { return r.message }

func (r *refusal) Unwrap() error {
	if r.reason == reasonRenew {
		return meta.ErrUnavailable
	}
	return meta.ErrUnauthenticated
}

// The reasons for a refusal.
const (
	reasonMissing  = "missing"
	reasonInvalid  = "invalid"
	reasonExpired  = "expired"
	reasonDisabled = "disabled"
	reasonDenied   = "denied"
	reasonCutOff   = "cut_off"
	// reasonRenew ends a call when its token from an identity provider ends. Clients try again, with the next token.
	reasonRenew = "renew"
)

func missingToken() *refusal {
	return &refusal{reasonMissing, "this call needs a token: use --token or VARVE_TOKEN, or send the header \"Authorization: Bearer TOKEN\"", nil}
}

func invalidToken() *refusal {
	return &refusal{reasonInvalid, "the token is not valid: it was revoked, or this cluster did not issue it; ask for a new one", nil}
}

// check returns nil if a credential is valid at a time.
func (s *state) check(who *identity, now time.Time) *refusal {
	if who.kind == kindProvider {
		return checkCaller(who, now)
	}
	if who.kind == kindPeer || who.kind == kindRecovery {
		if s.find(who.digest) == nil {
			return invalidToken()
		}
		return nil
	}
	if token := s.tokens[who.id]; token == nil || token.binding != who.binding {
		return invalidToken()
	}
	if who.expired(now) { // No credential outlives its issuer, so the ancestors have not expired.
		return &refusal{reasonExpired, who.String() + " expired at " + who.expires.Time().UTC().Format(time.RFC3339) + ": ask for a new one", who}
	}
	for id := who.id; id != ""; id = parentOf(id) {
		switch token := s.tokens[id]; {
		case token == nil:
			return invalidToken()
		case token.row.Disabled:
			return &refusal{reasonDisabled, "token " + id + " was restored from a snapshot and is disabled: ask an administrator to run \"varve token enable " + id + "\"", who}
		}
	}
	return nil
}

// parentOf returns the id of a token's issuer, or "" for the root token.
func parentOf(id string) string { return id[:max(strings.LastIndexByte(id, '.'), 0)] }

// under reports whether the token id was issued under another, directly or not.
func under(id, ancestor string) bool {
	return len(id) > len(ancestor) && id[len(ancestor)] == '.' && strings.HasPrefix(id, ancestor)
}

// descendants returns the ids of the tokens under id, in no order.
func (s *state) descendants(id string) (ids []string) {
	for other := range s.tokens {
		if under(other, id) {
			ids = append(ids, other)
		}
	}
	return ids
}
