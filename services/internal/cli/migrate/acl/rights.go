package acl

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// verb is a verb of a scope, with the operations that Kafka must allow for it.
type verb struct {
	name       string
	kind       kmsg.ACLResourceType
	operations []kmsg.ACLOperation
	// included has further operations that the verb allows. Kafka need not allow them, but must not deny them.
	included []kmsg.ACLOperation
	// note says what the verb allows beyond its operations.
	note string
}

const (
	verbRead   = "read"
	verbAppend = "append"
	verbManage = "manage"
	verbGroup  = "group"
)

// verbs returns the verbs that follow from rules. The verb consume is not among them: with a group
// scope, read is enough for a consumer, and without one, consume would allow every group.
func verbs() []verb {
	const topic = kmsg.ACLResourceTypeTopic
	return []verb{
		{name: verbRead, kind: topic, operations: []kmsg.ACLOperation{kmsg.ACLOperationRead}},
		{name: verbAppend, kind: topic, operations: []kmsg.ACLOperation{kmsg.ACLOperationWrite}},
		{name: verbManage, kind: topic, operations: []kmsg.ACLOperation{
			kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs,
		}},
		{
			name: verbGroup, kind: kmsg.ACLResourceTypeGroup, operations: []kmsg.ACLOperation{kmsg.ACLOperationRead},
			included: []kmsg.ACLOperation{kmsg.ACLOperationDelete},
			note:     "The verb group also allows deleting the group, for which Kafka needs DELETE.",
		},
	}
}

// grant is a verb on some topics or groups.
type grant struct {
	verb      string
	resources resources
}

// rights is what one principal may do.
type rights struct {
	rules   []rule
	allowed []rule // These are the ALLOW rules that a scope can express.
	denied  []rule
	grants  []grant
}

func rightsOf(rules []rule) rights {
	held := rights{rules: rules}
	for _, r := range rules {
		if !r.allows() {
			held.denied = append(held.denied, r)
		} else if !r.limitsHost() && whyInexpressible(r) == "" {
			held.allowed = append(held.allowed, r)
		}
	}
	all := verbs()
	for _, r := range held.allowed {
		for _, v := range all {
			if v.isPartOf(r) && held.allowsAll(v, r.resources()) {
				held.grants = append(held.grants, grant{v.name, r.resources()})
			}
		}
	}
	return held
}

// isPartOf reports whether a rule has at least one of the verb's operations.
func (v verb) isPartOf(r rule) bool {
	return v.kind == r.Type && slices.ContainsFunc(v.operations, r.includes)
}

// allowsAll reports whether Kafka allows each operation of a verb on each of the resources.
func (h rights) allowsAll(v verb, on resources) bool {
	for _, operation := range v.operations {
		allows := func(r rule) bool { return r.includes(operation) && r.resources().covers(on) }
		if !slices.ContainsFunc(h.allowed, allows) {
			return false
		}
	}
	return len(h.denials(v, on)) == 0
}

// denials returns the DENY rules that take away something that a verb allows on one of the resources, from
// whichever host. A denied DESCRIBE counts for all, because every scope allows describing.
func (h rights) denials(v verb, on resources) []rule {
	operations := slices.Concat(v.operations, v.included)
	var found []rule
	for _, r := range h.denied {
		applies := r.includes(kmsg.ACLOperationDescribe) || slices.ContainsFunc(operations, r.includes)
		if applies && r.resources().overlaps(on) {
			found = append(found, r)
		}
	}
	return found
}

// has reports whether a verb is granted on all of the resources.
func (h rights) has(verb string, on resources) bool {
	return slices.ContainsFunc(h.grants, func(g grant) bool { return g.verb == verb && g.resources.covers(on) })
}

// hasAny reports whether some verb is granted on all of the resources.
func (h rights) hasAny(on resources) bool {
	return slices.ContainsFunc(h.grants, func(g grant) bool { return g.resources.covers(on) })
}
