package access

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/groupid"
)

// This file has the rules of the scope group:TARGET. Its target names groups and queues, and never streams.

func (s scope) isGroup() bool { return s.verbs == Group.bit() }

// parseGroupScope parses the target of a group scope.
func parseGroupScope(text string) (scope, error) {
	s := scope{verbs: Group.bit(), target: Target{Extent: Everything}}
	if text == "*" {
		return s, nil
	}
	namespace, pattern, hasPattern := strings.Cut(text, "/")
	if err := meta.ValidateNamespace(namespace); err != nil {
		return s, meta.Invalidf("scope %.80q: %w", "group:"+text, err)
	}
	if !hasPattern || pattern == "*" {
		s.target = Target{Extent: StreamPrefix, Namespace: namespace}
		return s, nil
	}
	name, starred := strings.CutSuffix(pattern, "*")
	s.target = Target{OneStream, namespace, name}
	if starred {
		s.target.Extent = StreamPrefix
	}
	if err := meta.ValidateGroup(name); err != nil {
		return s, meta.Invalidf("scope %.80q: %w; write a Kafka id such as \"Order Service\" as id:Order=20Service", "group:"+text, err)
	}
	return s, nil
}

// coversGroups is [Target.covers] for groups. A prefix is compared with the Kafka id of an escaped name, unless
// it is escaped itself: "team-*" includes the id "team-a b", and "i*" does not include every escaped name.
func (t Target) coversGroups(u Target) bool {
	plainPrefix := t.Extent == StreamPrefix && t.Name != "" && !strings.HasPrefix(t.Name, groupid.EscapedPrefix)
	if plainPrefix && strings.HasPrefix(u.Name, groupid.EscapedPrefix) {
		t.Name = groupid.Escape(t.Name)
	}
	return t.covers(u)
}

// reveals reports whether the scope allows describing a namespace. The scope group:* does not, so that it
// only lifts the restriction to some groups, in the namespaces of the other scopes.
func (s scope) reveals(namespace string) bool {
	if s.target.Extent == Everything {
		return !s.isGroup()
	}
	return s.target.Namespace == namespace
}

// limitGroups reports whether the scopes restrict their holder to some groups.
func (list scopes) limitGroups() bool { return slices.ContainsFunc(list, scope.isGroup) }

// coverGroups reports whether one group scope includes all groups of a target.
func (list scopes) coverGroups(t Target) bool {
	return slices.ContainsFunc(list, func(s scope) bool { return s.isGroup() && s.target.coversGroups(t) })
}

// consumingVerbs returns the verbs that allow a group to consume a stream of a namespace. As in Kafka, it is enough
// to read the stream for a caller who has been given groups there.
func (list scopes) consumingVerbs(namespace string) verbSet {
	for _, s := range list {
		if s.isGroup() && (s.target.Extent == Everything || s.target.Namespace == namespace) {
			return Consume.bit() | Read.bit()
		}
	}
	return Consume.bit()
}

// lackingForGroups is [scopes.lacking] for a group scope.
func (list scopes) lackingForGroups(t Target, extra verbSet) (scope, bool) {
	around := Target{Extent: WholeNamespace, Namespace: t.Namespace}
	if t.Extent == Everything {
		around = t
	}
	if !list.limitGroups() {
		// Without manage, an issuer could give itself the scopes that its namespace requires.
		missing := (Consume.bit() | Manage.bit() | extra) &^ list.verbsOn(around)
		return scope{missing, around}, missing != 0
	}
	if !list.coverGroups(t) {
		return scope{Group.bit(), t}, true
	}
	if t.Extent == Everything { // It has an effect only together with other scopes, which are checked too.
		return scope{}, false
	}
	if slices.ContainsFunc(list, func(s scope) bool { return s.reveals(t.Namespace) && s.verbs&extra == extra }) {
		return scope{}, false
	}
	return scope{Consume.bit() | extra, around}, true
}

// checkGroupScopes refuses a new token or JWT that would escape its issuer's restriction to some groups.
func (a *Authority) checkGroupScopes(issuer *identity, wanted scopes) error {
	if wanted.limitGroups() {
		return nil
	}
	consumes := slices.ContainsFunc(wanted, func(s scope) bool { return s.verbs&Consume.bit() != 0 })
	if consumes && issuer.scopes.limitGroups() {
		own := issuer.scopes[slices.IndexFunc(issuer.scopes, scope.isGroup)]
		return a.denied("%s may use only some groups, so it can pass on the verb consume only with a group scope: add one, such as %s", issuer, own)
	}
	return nil
}

func (a *Authority) denyGroup(who *identity, action Action) error {
	if who.scopes.limitGroups() {
		return a.denied("%s may use only the groups and queues of its group scopes: use a token with the scope group:%s", who, action.target())
	}
	if a.isReserved(action.Namespace, action.Stream) {
		return a.denied("%s is not allowed to use %s, because a group scope reserves that name: choose another name, or use a token with the scope group:%[2]s or with manage on the namespace", who, action.target())
	}
	return a.denied("%s has no group scope, which namespace %s requires: use a token with the scope group:%s", who, action.Namespace, action.target())
}

// GroupRights says which names of groups and queues a caller may use in one namespace. The caller also
// needs rights on their streams.
type GroupRights struct {
	namespace string
	scopes    scopes
	exempt    bool // The caller has every right without any scope.

	// These are nil in the rights of a [Token], which support only HasScopeFor and Unrestricted.
	authority *Authority
	who       *identity
}

// GroupRights returns the rights of an admitted caller. A nil Authority allows every group.
func (a *Authority) GroupRights(ctx context.Context, p Principal, namespace string) (GroupRights, error) {
	if a == nil || p.token == "" && a.opts.Optional {
		return GroupRights{exempt: true}, nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return GroupRights{}, err
	}
	return GroupRights{namespace: namespace, scopes: who.scopes, exempt: who.kind == kindPeer, authority: a, who: who}, nil
}

// GroupRights returns the token's rights in a namespace.
func (t Token) GroupRights(namespace string) GroupRights {
	return GroupRights{namespace: namespace, scopes: storedScopes(t.Scopes)}
}

// HasScopeFor reports whether a group scope includes a group.
func (r GroupRights) HasScopeFor(group string) bool {
	return r.scopes.coverGroups(Target{OneStream, r.namespace, group})
}

// Unrestricted reports whether the caller may use any group without a scope for it, given whether the namespace
// requires group scopes. That does not bind a caller who manages the namespace, and so could turn it off.
func (r GroupRights) Unrestricted(required bool) bool {
	switch {
	case r.exempt:
		return true
	case r.scopes.limitGroups():
		return false
	}
	return !required || r.scopes.allow(Action{Verb: Manage, Namespace: r.namespace})
}
