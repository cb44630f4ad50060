package access

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// This file keeps the consumers of a stream from harming each other.
//
// The owners of a group or a queue are the callers with a scope for it, and those who manage its stream. Only they may
// reset, reconfigure or delete it. If a group scope of any token or rule reserves its name, only they may use it at all.

// reservations has the names of groups that some group scopes reserve. A scope for all groups of a namespace reserves
// none, because it only lifts a restriction of its holder. The zero value is empty.
type reservations struct {
	names    map[Target]bool
	prefixes map[string][]Target // By namespace.
}

func (r *reservations) add(list scopes) {
	for _, s := range list {
		if !s.isGroup() || s.target.Name == "" || r.names[s.target] {
			continue
		}
		if r.names == nil {
			r.names = map[Target]bool{}
			r.prefixes = map[string][]Target{}
		}
		r.names[s.target] = true
		if s.target.Extent == StreamPrefix {
			r.prefixes[s.target.Namespace] = append(r.prefixes[s.target.Namespace], s.target)
		}
	}
}

func (r *reservations) include(group Target) bool {
	covers := func(prefix Target) bool { return prefix.coversGroups(group) }
	return r.names[group] || slices.ContainsFunc(r.prefixes[group.Namespace], covers)
}

// reservations returns those of the tokens. An expired token counts, so that its groups stay safe until it is replaced.
func (s *state) reservations() *reservations {
	s.reserve.Do(func() {
		for _, who := range s.tokens {
			s.reserved.add(who.scopes)
		}
	})
	return &s.reserved
}

// ruleFile is a file of rules for an identity provider or for certificates.
type ruleFile struct {
	*oidc.RuleFile
	reserved atomic.Pointer[ruleReservations]
}

// ruleReservations are the reservations of one version of a file of rules.
type ruleReservations struct {
	reservations
	scopes *[]string
}

// isReserved reports whether a group scope of a token or a rule names a group.
func (a *Authority) isReserved(namespace, name string) bool {
	group := Target{OneStream, namespace, name}
	if a.state.Load().reservations().include(group) {
		return true
	}
	return slices.ContainsFunc(a.ruleFiles, func(f *ruleFile) bool { return f.reservations().include(group) })
}

// reservations parses the scopes of the rules once for each version of the file.
func (f *ruleFile) reservations() *reservations {
	current, known := f.Scopes(), f.reserved.Load()
	if known == nil || known.scopes != current {
		known = &ruleReservations{scopes: current}
		known.add(storedScopes(*current))
		f.reserved.Store(known)
	}
	return &known.reservations
}

// manages reports whether the caller has the verb manage on a stream or, for "", on all streams of the namespace.
func (r GroupRights) manages(stream string) bool {
	target := Target{OneStream, r.namespace, stream}
	if stream == "" {
		target.Extent = StreamPrefix
	}
	return r.scopes.verbsOn(target)&Manage.bit() != 0
}

func (r GroupRights) managesSomeStream() bool {
	return slices.ContainsFunc(r.scopes, func(s scope) bool { return s.verbs&Manage.bit() != 0 && s.reveals(r.namespace) })
}

// Owns reports whether the caller may reset, reconfigure and delete a group on a stream. The stream is empty for a
// group that has none.
func (r GroupRights) Owns(stream, group string) bool {
	return r.exempt || r.HasScopeFor(group) || r.manages(stream)
}

// MayName reports whether the caller may use a group on any stream, given whether the namespace requires group scopes.
func (r GroupRights) MayName(group string, required bool) bool {
	switch {
	case r.exempt, r.HasScopeFor(group):
		return true
	case !r.Unrestricted(required):
		return false
	}
	return r.managesSomeStream() || !r.authority.isReserved(r.namespace, group)
}

// MayUseOn reports whether a caller who may name a group may also use it on a stream or, for "", on all streams.
func (r GroupRights) MayUseOn(stream, group string) bool {
	return r.Owns(stream, group) || !r.authority.isReserved(r.namespace, group)
}

// AuthorizeReservedGroup lets a caller without a scope for a reserved group join it, or add a stream to it. The caller
// must manage all streams that the group has. A group without streams is left to those who have reserved it.
func (a *Authority) AuthorizeReservedGroup(ctx context.Context, p Principal, namespace, group string, streams []string) error {
	rights, err := a.GroupRights(ctx, p, namespace)
	if err != nil {
		return err
	}
	notOwned := func(stream string) bool { return !rights.Owns(stream, group) }
	if len(streams) > 0 && !slices.ContainsFunc(streams, notOwned) {
		return nil
	}
	needed := Action{Verb: Group, Namespace: namespace, Stream: group}
	callOf(ctx, p).edit(func(e *auditEntry) { e.refused = &needed })
	return a.denied("%s is not allowed to join %s, because a group scope reserves that name: choose another name, or use a token with the scope group:%[2]s, "+
		"with manage on the namespace or, once the group has streams, with manage on all of them", rights.who, needed.target())
}

// AuthorizeOwner refuses a caller who does not own a group on a stream; see [GroupRights.Owns]. The stream must be valid.
func (a *Authority) AuthorizeOwner(ctx context.Context, p Principal, stream meta.StreamName, group string) error {
	rights, err := a.GroupRights(ctx, p, stream.Namespace)
	if err != nil {
		return err
	}
	if rights.Owns(stream.Name, group) {
		return nil
	}
	if err := meta.ValidateGroup(group); err != nil {
		return err
	}
	needed := Action{Verb: Manage, Namespace: stream.Namespace, Stream: stream.Name}
	callOf(ctx, p).edit(func(e *auditEntry) { e.refused = &needed })
	return a.denied("%s is not allowed to reset, change or delete the group or queue %s, which others may depend on: use a token that also has the scope group:%s/%[2]s or manage:%[4]s",
		rights.who, group, stream.Namespace, needed.target())
}

// connectLeaderPrefix and the group of Kafka Connect's workers form the transactional id of their leader.
const connectLeaderPrefix = "connect-cluster-"

// mayUseTransactionalID applies the rules for the names of groups to an id. Kafka Streams and Kafka Connect derive their
// ids from the name of their group, so a scope for a group also allows those, unless they are reserved.
func (r GroupRights) mayUseTransactionalID(id string, required bool) bool {
	name := groupid.Name(id)
	if r.exempt || r.HasScopeFor(name) {
		return true
	}
	if r.authority.isReserved(r.namespace, name) {
		return r.Unrestricted(required) && r.manages("")
	}
	derived := slices.ContainsFunc(r.scopes, func(s scope) bool {
		return s.isGroup() && s.target.Namespace == r.namespace && strings.HasPrefix(id, groupid.ID(s.target.Name)+"-")
	})
	workers, isLeader := strings.CutPrefix(id, connectLeaderPrefix)
	leadsOwnWorkers := isLeader && r.HasScopeFor(groupid.Name(workers))
	return derived || leadsOwnWorkers || r.Unrestricted(required)
}

// AuthorizeTransactionalID lets a caller act as the producer of a valid id, given whether the namespace requires group scopes.
func (a *Authority) AuthorizeTransactionalID(ctx context.Context, p Principal, namespace, id string, required bool) error {
	rights, err := a.GroupRights(ctx, p, namespace)
	if err != nil {
		return err
	}
	if rights.mayUseTransactionalID(id, required) {
		return nil
	}
	needed := Action{Verb: Group, Namespace: namespace, Stream: groupid.Name(id)}
	callOf(ctx, p).edit(func(e *auditEntry) { e.refused = &needed })
	return a.denied("%s is not allowed to use this transactional id: choose another id, or use a token with the scope group:%s", rights.who, needed.target())
}
