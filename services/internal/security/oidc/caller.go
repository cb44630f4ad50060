package oidc

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Claims are what a provider says about a caller.
type Claims map[string]any

// Text returns a claim if it is a string, and otherwise "".
func (c Claims) Text(name string) string {
	text, _ := c[name].(string)
	return text
}

// decodeClaims returns nil unless text is a JSON object. It leaves out an email address that is not
// verified, because many providers let a user enter any.
func decodeClaims(text []byte) (claims Claims) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&claims) != nil {
		return nil
	}
	if fmt.Sprint(claims["email_verified"]) != "true" {
		delete(claims, "email")
	}
	return claims
}

// Unverified returns the claims of a JWT without any check, or nil for another text.
func Unverified(token string) Claims {
	parts := strings.SplitN(token, ".", 4)
	if len(parts) != 3 {
		return nil
	}
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return nil
	}
	return decodeClaims(text)
}

// Caller is the holder of a valid token.
type Caller struct {
	Subject string
	Name    string // See [Options.NameClaims].
	Scopes  []string
	Expires time.Time

	claims Claims
	issuer *issuer
	key    thumbprint // Empty if a broker has signed the token.
	file   *RuleFile
	rules  atomic.Pointer[[]Rule] // The latest that are known to give Scopes.

	withdrawn func() bool // Nil for the caller of a provider.
}

func (v *Verifier) newCaller(is *issuer, claims Claims, expires time.Time) *Caller {
	c := &Caller{Subject: claims.Text("sub"), Expires: expires, claims: claims, issuer: is, file: v.opts.Rules}
	for _, name := range v.opts.NameClaims {
		c.Name = cmp.Or(c.Name, claims.Text(name))
	}
	c.Name = cmp.Or(c.Name, c.Subject)
	c.rules.Store(c.file.rules.Load())
	c.Scopes = c.scopesUnder(*c.rules.Load())
	return c
}

// Verified describes a caller whose credential is not a provider's token, and was checked elsewhere.
type Verified struct {
	Issuer, Name string
	Claims       Claims
	Expires      time.Time
	Withdrawn    func() bool // It reports whether the credential is no longer trusted.
}

// Apply gives a caller the scopes of the rules. It may get none.
func (f *RuleFile) Apply(v Verified) *Caller {
	c := &Caller{
		Subject: v.Claims.Text("sub"), Name: v.Name, Expires: v.Expires,
		claims: v.Claims, issuer: &issuer{url: v.Issuer}, file: f, withdrawn: v.Withdrawn,
	}
	c.rules.Store(f.rules.Load())
	c.Scopes = c.scopesUnder(*c.rules.Load())
	return c
}

// Issuer returns the URL of the caller's provider.
func (c *Caller) Issuer() string { return c.issuer.url }

func (c *Caller) scopesUnder(rules []Rule) (scopes []string) {
	for _, rule := range rules {
		if rule.Issuer == c.Issuer() && len(rule.unmatched(c.claims)) == 0 {
			scopes = append(scopes, rule.Scopes...)
		}
	}
	return scopes
}

// Outdated reports whether the token must be checked again, because the provider no longer publishes
// the key that signed it, or the rules now give it other scopes.
func (c *Caller) Outdated() bool {
	if rules := c.file.rules.Load(); rules != c.rules.Load() {
		if !slices.Equal(sortedSet(c.Scopes), sortedSet(c.scopesUnder(*rules))) {
			return true
		}
		c.rules.Store(rules)
	}
	if c.withdrawn != nil {
		return c.withdrawn()
	}
	_, published := c.issuer.published.Load().keys[c.key]
	return c.key != "" && !published
}

func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// Mismatch says why a caller has no scopes. It names claims, but not the values that the rules ask for.
func (c *Caller) Mismatch() string {
	var reasons []string
	elsewhere, _ := c.claims["_claim_names"].(map[string]any)
	for _, rule := range *c.rules.Load() {
		if rule.Issuer != c.Issuer() {
			continue
		}
		for _, name := range rule.unmatched(c.claims) {
			reason := "is missing"
			switch {
			case c.claims[name] != nil:
				reason = "does not match"
			case name == "email":
				reason = "is missing, or email_verified is not true"
			case elsewhere[name] != nil:
				reason = "is only a reference, probably because it has too many values"
			}
			reasons = append(reasons, fmt.Sprintf("the claim %s %s", name, reason))
		}
	}
	return cmp.Or(strings.Join(sortedSet(reasons), "; "), "no rule names that issuer")
}

// essentialClaims returns the named claims, and the values of others that a rule matches.
func (c *Caller) essentialClaims(names []string) Claims {
	rules, claims := *c.rules.Load(), maps.Clone(c.claims)
	for name, claim := range c.claims {
		unused := func(value any) bool {
			return !slices.ContainsFunc(rules, func(r Rule) bool { return r.Claims[name].matchesClaim(name, value) })
		}
		switch list, isList := claim.([]any); {
		case slices.Contains(names, name), isScope(name):
		case isList:
			claims[name] = slices.DeleteFunc(slices.Clone(list), unused)
		case unused(claim):
			delete(claims, name)
		}
	}
	return claims
}
