package acl

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/varve-io/varve/meta"
)

// everybody is the principal whose rules apply to all principals.
const everybody = "User:*"

// Report is the translation of a cluster's ACLs. Its order does not depend on theirs.
type Report struct {
	// Principals has each principal that a rule names. "User:*" stands for all the others.
	Principals   []Principal `json:"principals"`
	Untranslated []Rule      `json:"untranslated"`
	// Notes has one sentence for each verb of the scopes that allows more than the ACLs that it replaces.
	Notes []string `json:"notes,omitempty"`
}

// Principal is a Kafka principal, with the scopes for its token. They include those of "User:*".
type Principal struct {
	Name   string   `json:"name"`
	Scopes []string `json:"scopes"`
}

// Rule is an ACL that the scopes of a principal do not express, or express only in part.
type Rule struct {
	Principal string `json:"principal"`
	Text      string `json:"text"`
	Why       string `json:"why"`
}

// Translate returns the scopes that replace the ACLs, for topics that are copied into a namespace.
func Translate(acls kadm.DescribedACLs, namespace string) Report {
	byPrincipal := map[string][]rule{}
	for _, acl := range acls {
		byPrincipal[acl.Principal] = append(byPrincipal[acl.Principal], rule(acl))
	}
	common := rightsOf(byPrincipal[everybody])
	report := Report{Principals: []Principal{}, Untranslated: []Rule{}}
	for _, name := range slices.Sorted(maps.Keys(byPrincipal)) {
		principal, untranslated := translatePrincipal(name, byPrincipal[name], common, namespace)
		report.Principals = append(report.Principals, principal)
		report.Untranslated = append(report.Untranslated, untranslated...)
	}
	slices.SortFunc(report.Untranslated, func(a, b Rule) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Text, b.Text))
	})
	report.Untranslated = slices.Compact(report.Untranslated)
	report.Notes = notesFor(report.Principals)
	return report
}

// notesFor returns the notes of the verbs that some principal gets.
func notesFor(principals []Principal) []string {
	given := map[string]bool{}
	for _, principal := range principals {
		for _, scope := range principal.Scopes {
			names, _, _ := strings.Cut(scope, ":")
			for name := range strings.SplitSeq(names, ",") {
				given[name] = true
			}
		}
	}
	var notes []string
	for _, v := range verbs() {
		if given[v.name] && v.note != "" {
			notes = append(notes, v.note)
		}
	}
	return notes
}

func translatePrincipal(name string, own []rule, common rights, namespace string) (Principal, []Rule) {
	var untranslated []Rule
	if err := meta.ValidateNamespace(namespace); err != nil {
		for _, r := range own {
			untranslated = append(untranslated, Rule{Principal: name, Text: r.String(), Why: err.Error()})
		}
		return Principal{Name: name, Scopes: []string{}}, untranslated
	}
	held := rightsOf(slices.Concat(own, common.rules))
	for _, r := range own {
		if why := held.whyUntranslated(r); why != "" {
			untranslated = append(untranslated, Rule{Principal: name, Text: r.String(), Why: why})
		}
	}
	// A rule for everybody is named again only where this principal's own rules change the reason.
	for _, r := range common.rules {
		why := held.whyUntranslated(r)
		if why != "" && why != common.whyUntranslated(r) {
			untranslated = append(untranslated, Rule{Principal: name, Text: r.String(), Why: why})
		}
	}
	scopes := held.scopes(namespace)
	if why := whyTooLarge(scopes); why != "" {
		untranslated = append(untranslated, Rule{Principal: name, Text: "all rules together", Why: why})
	}
	return Principal{Name: name, Scopes: scopes}, untranslated
}
