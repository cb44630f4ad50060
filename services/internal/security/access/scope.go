package access

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

// The limits of one token's scopes.
const (
	maxScopes     = 32
	maxScopeBytes = 4096
)

// grantable returns the verbs that a scope can name, in the order in which they are printed.
func grantable() [8]Verb {
	return [...]Verb{Read, Append, Consume, Manage, Tokens, Cluster, Monitor, Group}
}

// verbSet has one bit for each verb of [grantable].
type verbSet uint8

// bit returns the set of one verb, which is empty if no scope can name the verb.
func (v Verb) bit() verbSet {
	for i, known := range grantable() {
		if v == known {
			return 1 << i
		}
	}
	return 0
}

// Extent says how much a [Target] includes.
type Extent uint8

// The extents.
const (
	OneStream      Extent = iota // The stream Namespace/Name.
	StreamPrefix                 // The streams of Namespace whose names begin with Name.
	WholeNamespace               // Namespace itself and all its streams.
	Everything                   // The cluster and all namespaces.
)

// Target is the objects to which a scope applies.
type Target struct {
	Extent          Extent
	Namespace, Name string
}

func (a Action) target() Target {
	switch {
	case a.Namespace == "":
		return Target{Extent: Everything}
	case a.Stream == "":
		return Target{Extent: WholeNamespace, Namespace: a.Namespace}
	}
	return Target{OneStream, a.Namespace, a.Stream}
}

// covers reports whether t includes every object of u.
func (t Target) covers(u Target) bool {
	switch {
	case t.Extent == Everything:
		return true
	case u.Extent > t.Extent || u.Namespace != t.Namespace:
		return false
	case t.Extent == OneStream:
		return u.Name == t.Name
	}
	return strings.HasPrefix(u.Name, t.Name)
}

// String returns the target as it is written in a scope.
func (t Target) String() string {
	switch t.Extent {
	case Everything:
		return "*"
	case WholeNamespace:
		return t.Namespace
	case StreamPrefix:
		return t.Namespace + "/" + t.Name + "*"
	}
	return t.Namespace + "/" + t.Name
}

func parseTarget(text string) (Target, error) {
	if text == "*" {
		return Target{Extent: Everything}, nil
	}
	namespace, name, hasName := strings.Cut(text, "/")
	if err := meta.ValidateNamespace(namespace); err != nil || !hasName {
		return Target{Extent: WholeNamespace, Namespace: namespace}, err
	}
	prefix, starred := strings.CutSuffix(name, "*")
	if starred {
		return Target{StreamPrefix, namespace, prefix}, meta.ValidateNamePrefix("prefix", prefix)
	}
	if strings.HasSuffix(text, "/") { // A program may have appended a name that was empty.
		return Target{}, meta.Invalidf("the name after the last / is empty: name a stream, or add * for all streams with this prefix")
	}
	_, err := meta.ParseStreamName(text)
	return Target{OneStream, namespace, name}, err
}

// scope is a set of verbs on a target.
type scope struct {
	verbs  verbSet
	target Target
}

// parseScope parses VERB[,VERB]...:TARGET.
func parseScope(text string) (s scope, err error) {
	if Verb(text).Operates() {
		text += ":*"
	}
	verbs, target, ok := strings.Cut(text, ":")
	if !ok {
		return s, meta.Invalidf("a scope has no colon: write VERBS:TARGET, as in read,append:logs/app")
	}
	if verbs == string(Group) {
		return parseGroupScope(target)
	}
	if s.target, err = parseTarget(target); err != nil {
		return s, meta.Invalidf("scope %.80q: %w", text, err)
	}
	for word := range strings.SplitSeq(verbs, ",") {
		switch verb := Verb(word); {
		case word == "all":
			s.verbs |= allVerbs(s.target)
		case verb == Group:
			return s, meta.Invalidf("scope %.80q: the target of the verb group is a group, not a stream: give it a scope of its own", text)
		case verb.bit() == 0:
			return s, meta.Invalidf("scope %.80q: %.40q is not a verb: use read, append, consume, manage, tokens, cluster, monitor, group or all", text, word)
		case verb.Operates() && s.target.Extent != Everything:
			return s, meta.Invalidf("scope %.80q: the verb %s applies to the whole cluster: write %[2]s:*", text, verb)
		default:
			s.verbs |= verb.bit()
		}
	}
	return s, nil
}

// allVerbs returns the verbs that can apply to a target.
func allVerbs(t Target) verbSet {
	var all verbSet
	for _, v := range grantable() {
		all |= v.bit()
	}
	all &^= Group.bit() // It would restrict the token.
	if t.Extent != Everything {
		all &^= Cluster.bit()
	}
	return all &^ Monitor.bit() // Cluster includes it, and earlier releases ignore a scope that names it.
}

// String returns the stored form, which spells out the verbs. A verb that a later release adds is
// therefore not granted to existing tokens by accident.
func (s scope) String() string {
	var verbs []string
	for _, verb := range grantable() {
		if s.verbs&verb.bit() != 0 {
			verbs = append(verbs, string(verb))
		}
	}
	return strings.Join(verbs, ",") + ":" + s.target.String()
}

// scopes is the rights of a credential. Nothing is allowed that no scope names.
type scopes []scope

// parseScopes parses the scopes of a request.
func parseScopes(texts []string) (scopes, error) {
	if len(texts) > maxScopes {
		return nil, meta.Invalidf("%d scopes are too many: the maximum is %d; use a prefix or a namespace", len(texts), maxScopes)
	}
	var list scopes
	size := 0
	for _, text := range texts {
		s, err := parseScope(text)
		if err != nil {
			return nil, err
		}
		if size += len(s.String()); size > maxScopeBytes {
			return nil, meta.Invalidf("the scopes have more than %d bytes: use a prefix or a namespace", maxScopeBytes)
		}
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list, nil
}

// storedScopes parses scopes that were validated when they were issued. One that this release
// does not understand grants nothing.
func storedScopes(texts []string) (list scopes) {
	for _, text := range texts {
		if s, err := parseScope(text); err == nil {
			list = append(list, s)
		}
	}
	return list
}

func (list scopes) strings() []string {
	texts := make([]string, len(list))
	for i, s := range list {
		texts[i] = s.String()
	}
	return texts
}

// verbsOn returns the verbs that are allowed on every object of a target, which is not a group.
func (list scopes) verbsOn(t Target) (verbs verbSet) {
	for _, s := range list {
		if !s.isGroup() && s.target.covers(t) {
			verbs |= s.verbs
		}
	}
	if verbs&Cluster.bit() != 0 {
		verbs |= Monitor.bit()
	}
	return verbs
}

// allow reports whether the scopes allow an action.
func (list scopes) allow(a Action) bool {
	switch t := a.target(); {
	case a.Verb == Describe && t.Extent == Everything: // The caller filters the list.
		return true
	case a.Verb == Describe && t.Extent == WholeNamespace:
		return slices.ContainsFunc(list, func(s scope) bool { return s.reveals(t.Namespace) })
	case a.Verb == Describe:
		return list.verbsOn(t) != 0
	case a.Verb == Tokens: // The target of each new scope is checked when a token is issued.
		return slices.ContainsFunc(list, func(s scope) bool { return s.verbs&Tokens.bit() != 0 })
	case a.Verb == Group:
		return list.coverGroups(t)
	case a.Verb == Work:
		return list.verbsOn(t)&Consume.bit() != 0
	case a.Verb == Consume:
		return list.verbsOn(t)&list.consumingVerbs(a.Namespace) != 0
	default:
		return list.verbsOn(t)&a.Verb.bit() != 0
	}
}

// lacking returns a part of wanted that the list does not include. The verbs of extra are also
// needed on the target of each wanted scope.
func (list scopes) lacking(wanted scopes, extra verbSet) (scope, bool) {
	for _, s := range wanted {
		if s.isGroup() {
			if missing, ok := list.lackingForGroups(s.target, extra); ok {
				return missing, true
			}
			continue
		}
		if missing := (s.verbs | extra) &^ list.verbsOn(s.target); missing != 0 {
			return scope{missing, s.target}, true
		}
	}
	return scope{}, false
}
