package acl

import (
	"fmt"
	"slices"
	"strings"
)

// The limits of one token's scopes, which package access enforces.
const (
	maxScopes     = 32
	maxScopeBytes = 4096
)

// scopes returns the sorted scopes for the grants, without those that a wider one includes.
func (h rights) scopes(namespace string) []string {
	needed := map[resources][]string{}
	for _, g := range h.grants {
		isWider := func(other grant) bool {
			return other != g && other.verb == g.verb && other.resources.covers(g.resources)
		}
		if !slices.ContainsFunc(h.grants, isWider) {
			needed[g.resources] = append(needed[g.resources], g.verb)
		}
	}
	scopes := []string{}
	for on, names := range needed {
		scopes = append(scopes, joinVerbs(names)+":"+namespace+"/"+pattern(on))
	}
	slices.Sort(scopes)
	return slices.Compact(scopes)
}

// joinVerbs lists verbs in the order in which "varve token list" shows them.
func joinVerbs(names []string) string {
	var ordered []string
	for _, v := range verbs() {
		if slices.Contains(names, v.name) {
			ordered = append(ordered, v.name)
		}
	}
	return strings.Join(ordered, ",")
}

// whyTooLarge returns why one token cannot have all the scopes, or "".
func whyTooLarge(scopes []string) string {
	size := len(strings.Join(scopes, ""))
	if len(scopes) <= maxScopes && size <= maxScopeBytes {
		return ""
	}
	return fmt.Sprintf("They need %d scopes of %d bytes, and a token can have %d scopes of %d bytes. Use prefixes, or several tokens.", len(scopes), size, maxScopes, maxScopeBytes)
}
