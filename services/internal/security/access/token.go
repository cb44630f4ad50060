package access

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// The limits on tokens. services/docs/limits.md lists them.
const (
	maxNameLen = 32
	// maxDepth is the number of generations below the root token. The longest id still fits the
	// rule for a row's id.
	maxDepth = 5
	// maxTokens bounds all rows. The last reservedForRoot of them are for the root token to issue,
	// so that other tokens cannot keep it from issuing one.
	maxTokens, reservedForRoot = 10_000, 1000
	// maxFamily bounds a token that the root token issued together with its descendants. One
	// transaction can delete them all.
	maxFamily = 1000
	// maxPuts is the number of rows of the largest size that one transaction can write.
	maxPuts = 500

	minLifetime = time.Second

	// keepExpired is how long an expired token stays listed, and tells its holder when it expired.
	// After that, each new token deletes up to maxOutdated of them.
	keepExpired, maxOutdated = 7 * 24 * time.Hour, 100
)

// Token describes a token without its secret.
type Token struct {
	ID                string
	Scopes            []string
	Created, Expires  meta.Micros // Expires is zero for a token that never expires.
	Disabled, Expired bool
}

func (a *Authority) describe(who *identity) Token {
	return Token{
		ID: who.id, Scopes: who.scopes.strings(), Created: who.row.Created, Expires: who.expires,
		Disabled: who.row.Disabled, Expired: who.expired(a.opts.Now()),
	}
}

// holder returns the identity of a caller who must present a token itself.
func (a *Authority) holder(ctx context.Context, p Principal) (*identity, error) {
	who, err := a.identify(ctx, p)
	if err == nil && who.kind != kindToken {
		return nil, a.deny(who, Action{Verb: Self})
	}
	return who, err
}

// expiry returns when a credential expires that an issuer creates now. Without a lifetime it
// expires with the issuer.
func (a *Authority) expiry(issuer *identity, now time.Time, lifetime *time.Duration) (meta.Micros, error) {
	if lifetime == nil {
		return issuer.expires, nil
	}
	if *lifetime < minLifetime {
		return 0, meta.Invalidf("lifetime %v is too short: the minimum is %v", *lifetime, minLifetime)
	}
	expires := meta.MicrosOf(now.Add(*lifetime))
	if issuer.expires != 0 && expires > issuer.expires {
		return 0, a.denied("%s expires at %s and cannot issue a credential that lasts longer: ask for a shorter lifetime, or leave it out",
			issuer, issuer.expires.Time().UTC().Format(time.RFC3339))
	}
	return expires, nil
}

// CreateRequest asks for a token under the caller's.
type CreateRequest struct {
	Name     string // Empty selects a random name.
	Scopes   []string
	Lifetime *time.Duration // Nil makes the token expire with the caller's.

	// VerifiedTime decides which tokens have expired long ago and are deleted. It is 0 if the clock is in doubt.
	VerifiedTime meta.Micros
}

// Create issues a token and returns it with its secret.
func (a *Authority) Create(ctx context.Context, p Principal, r CreateRequest) (_ Token, secret string, err error) {
	issuer, err := a.holder(ctx, p)
	if err != nil {
		return Token{}, "", err
	}
	secret = NewSecret()
	row, err := a.newRow(issuer, r, secret)
	if err != nil {
		return Token{}, "", err
	}
	if err := a.checkGroupScopes(issuer, storedScopes(row.Scopes)); err != nil {
		return Token{}, "", err
	}
	err = a.change(ctx, func(s *state) (*catalog.TokenChange, error) {
		now := a.opts.Now()
		if existing := s.tokens[row.ID]; existing != nil && existing.row.Hash == row.Hash {
			return nil, nil
		}
		if refused := s.check(issuer, now); refused != nil {
			return nil, a.refuse(refused)
		}
		return s.planCreate(row, now, r.VerifiedTime)
	})
	if err != nil {
		return Token{}, "", err
	}
	Note(ctx, "issued", row.ID)
	Note(ctx, "scopes", strings.Join(row.Scopes, " "))
	return Token{ID: row.ID, Scopes: row.Scopes, Created: row.Created, Expires: row.Expires}, secret, nil
}

// newRow validates a request against the rights of its issuer.
func (a *Authority) newRow(issuer *identity, r CreateRequest, secret string) (row catalog.TokenRow, err error) {
	if r.Name == "" {
		r.Name = strings.ToLower(rand.Text()[:10])
	}
	if len(r.Name) > maxNameLen || r.Name == rootID || strings.Contains(r.Name, ".") || meta.ValidateNamespace(r.Name) != nil {
		return row, meta.Invalidf("the token's name is not valid: use 1 to %d characters of a-z 0-9 _ -, other than %q", maxNameLen, rootID)
	}
	if strings.Count(issuer.id, ".") >= maxDepth {
		return row, meta.Invalidf("%s is %d levels below the root token, which is the maximum: issue the token with one of its ancestors, or use a JWT", issuer, maxDepth)
	}
	wanted, err := parseScopes(r.Scopes)
	if err != nil {
		return row, err
	}
	if len(wanted) == 0 {
		return row, meta.Invalidf("a token needs at least one scope, such as read,append:logs")
	}
	if missing, ok := issuer.scopes.lacking(wanted, Tokens.bit()); ok {
		return row, a.denied("%s cannot issue this token, because it does not have %s: ask for narrower scopes", issuer, missing)
	}
	now := a.opts.Now()
	row = catalog.TokenRow{ID: issuer.id + "." + r.Name, Hash: digestOf(secret).String(), Scopes: wanted.strings(), Created: meta.MicrosOf(now)}
	row.SCRAM = scramKeys(row.ID, secret)
	row.Expires, err = a.expiry(issuer, now, r.Lifetime)
	return row, err
}

// planCreate returns the next change that creates a row. Expired tokens are deleted only here: when
// their name or their place is needed, or by the verified time. So a wrong clock alone deletes none.
func (s *state) planCreate(row catalog.TokenRow, now time.Time, verified meta.Micros) (*catalog.TokenChange, error) {
	if old := s.tokens[row.ID]; old != nil && !old.expired(now) {
		return nil, meta.Errorf(meta.ErrExists, "token %s exists already: choose another name, or revoke it first", row.ID)
	}
	// The new token must not adopt the descendants of an earlier one with its id.
	if orphans := s.descendants(row.ID); len(orphans) > 0 {
		return deletion(orphans), nil
	}
	family, limit := row.ID, maxTokens
	for strings.Count(family, ".") > 1 {
		family, limit = parentOf(family), maxTokens-reservedForRoot
	}
	var full error
	var candidates []string
	if members := s.descendants(family); len(members)+1 >= maxFamily {
		candidates = members
		full = meta.Invalidf("token %s and those under it have reached the limit of %d tokens: revoke some, or use JWTs", family, maxFamily)
	} else if len(s.tokens) >= limit {
		candidates = s.descendants(rootID)
		full = meta.Invalidf("the cluster has reached the limit of %d tokens: revoke some, or use JWTs", limit)
	}
	if full == nil {
		return &catalog.TokenChange{Put: []catalog.TokenRow{row}, Delete: s.outdated(verified, row.ID)}, nil
	}
	if expired := slices.DeleteFunc(candidates, func(id string) bool { return !s.tokens[id].expired(now) }); len(expired) > 0 {
		return deletion(expired), nil
	}
	return nil, full
}

// outdated returns some tokens that have been expired for keepExpired, except one that is being replaced.
func (s *state) outdated(verified meta.Micros, replaced string) (ids []string) {
	before := verified.Time().Add(-keepExpired)
	for id, who := range s.tokens {
		if verified != 0 && len(ids) < maxOutdated && id != replaced && who.expired(before) {
			ids = append(ids, id)
		}
	}
	return ids
}

// deletion deletes as many of the tokens, from the first on, as one transaction can.
func deletion(ids []string) *catalog.TokenChange {
	return &catalog.TokenChange{Delete: ids[:min(len(ids), maxFamily)]}
}

// resolve finds a token that a caller may manage. id is a full id or one relative to the caller's,
// and empty for the caller's own. The error is the same for a token that does not exist and for
// one outside the caller's tree. It does not quote id, which may be a secret given by mistake.
func (a *Authority) resolve(s *state, caller *identity, id string) (*identity, error) {
	if refused := s.check(caller, a.opts.Now()); refused != nil {
		return nil, a.refuse(refused)
	}
	if id == "" || id == caller.id {
		return s.tokens[caller.id], nil
	}
	if action := (Action{Verb: Tokens}); !caller.allows(action) {
		return nil, a.deny(caller, action)
	}
	if !under(id, rootID) {
		id = caller.id + "." + id
	}
	if found := s.tokens[id]; found != nil && under(id, caller.id) {
		return found, nil
	}
	return nil, meta.Errorf(meta.ErrNotFound, "no token with this id was issued under %s: \"varve token list\" shows the ids", caller)
}

// current returns the caller and the catalog's present state.
func (a *Authority) current(ctx context.Context, p Principal) (*identity, *state, error) {
	caller, err := a.identify(ctx, p)
	if err == nil {
		err = a.syncForCaller(ctx)
	}
	return caller, a.state.Load(), err
}

// Get describes the caller's token or one under it. A JWT is described with its own scopes and
// expiry, under the id of its token.
func (a *Authority) Get(ctx context.Context, p Principal, id string) (Token, error) {
	caller, s, err := a.current(ctx, p)
	if err != nil {
		return Token{}, err
	}
	if caller.kind == kindProvider && id == "" {
		return Token{ID: caller.caller.Name, Scopes: caller.scopes.strings(), Expires: caller.expires}, nil
	}
	found, err := a.resolve(s, caller, id)
	if err != nil {
		return Token{}, err
	}
	if caller.kind == kindJWT {
		found = caller
	}
	return a.describe(found), nil
}

// List returns at most limit of the caller's token and those under it, in the order of their ids,
// beginning after the id after. next is empty on the last page.
func (a *Authority) List(ctx context.Context, p Principal, after string, limit int) (page []Token, next string, err error) {
	caller, s, err := a.current(ctx, p)
	if err != nil {
		return nil, "", err
	}
	if refused := s.check(caller, a.opts.Now()); refused != nil {
		return nil, "", a.refuse(refused)
	}
	ids := slices.DeleteFunc(append(s.descendants(caller.id), caller.id), func(id string) bool { return id <= after })
	if slices.Sort(ids); len(ids) > limit {
		ids, next = ids[:limit], ids[limit-1]
	}
	for _, id := range ids {
		page = append(page, a.describe(s.tokens[id]))
	}
	return page, next, nil
}

// Revoke deletes the caller's token or one under it, with all its descendants.
func (a *Authority) Revoke(ctx context.Context, p Principal, id string) (Revocation, error) {
	caller, err := a.holder(ctx, p)
	if err != nil {
		return Revocation{}, err
	}
	if id == "" {
		return Revocation{}, meta.Invalidf("no token is named: give the id of the token to revoke")
	}
	var target *identity
	revoked := 0
	// A caller who revokes its own token must not interrupt the deletion of the descendants.
	err = a.change(context.WithoutCancel(ctx), func(s *state) (_ *catalog.TokenChange, err error) {
		if target == nil {
			if target, err = a.resolve(s, caller, id); err != nil {
				return nil, err
			}
			Note(ctx, "revoked", target.id)
		}
		switch now, rest := s.tokens[target.id], s.descendants(target.id); {
		case now == nil && len(rest) > 0:
			return deletion(rest), nil
		case now == nil || now.binding != target.binding:
			return nil, nil
		default: // The token goes first, which makes all its descendants invalid at once.
			revoked = len(rest) + 1
			return deletion(append([]string{target.id}, rest...)), nil
		}
	})
	if err != nil {
		return Revocation{}, err
	}
	return Revocation{ID: target.id, Count: revoked, scopes: target.scopes}, nil
}

// Enable enables a restored token, with recursive also its descendants. It returns the number of
// tokens that were disabled.
func (a *Authority) Enable(ctx context.Context, p Principal, id string, recursive bool) (enabled int, err error) {
	caller, err := a.holder(ctx, p)
	if err != nil {
		return 0, err
	}
	err = a.change(ctx, func(s *state) (*catalog.TokenChange, error) {
		target, err := a.resolve(s, caller, id)
		if err != nil {
			return nil, err
		}
		if issuer := s.tokens[parentOf(target.id)]; issuer != nil && issuer.row.Disabled {
			return nil, meta.Invalidf("%s was issued by %s, which is disabled: enable that one first", target, issuer)
		}
		ids := []string{target.id}
		if recursive {
			ids = append(ids, s.descendants(target.id)...)
		}
		ids = slices.DeleteFunc(ids, func(id string) bool { return !s.tokens[id].row.Disabled })
		if enabled = max(enabled, len(ids)); len(ids) == 0 {
			Note(ctx, "enabled", target.id)
			return nil, nil
		}
		var change catalog.TokenChange
		for _, id := range ids[:min(len(ids), maxPuts)] {
			row := s.tokens[id].row
			row.Disabled = false
			change.Put = append(change.Put, row)
		}
		return &change, nil
	})
	return enabled, err
}
