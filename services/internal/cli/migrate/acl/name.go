package acl

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/groupid"
)

// whyInexpressible returns why no scope can name the resources of a rule, or "".
func whyInexpressible(r rule) string {
	if !r.hasKnownPattern() {
		return "No scope has this kind of pattern."
	}
	if r.Name == "" {
		return "No scope has an empty name."
	}
	on := r.resources()
	if on.name == "" {
		return ""
	}
	if on.kind == kmsg.ACLResourceTypeTopic && !namesTopics(on) {
		return `No topic can have this name. Kafka takes "*" as a wildcard only if it is the whole name of a literal rule.`
	}
	if on.kind != kmsg.ACLResourceTypeGroup || !on.isPrefix {
		return ""
	}
	return whyNoGroupPrefix(on.name)
}

func whyNoGroupPrefix(prefix string) string {
	if strings.HasPrefix(prefix, groupid.EscapedPrefix) {
		return `A scope with this prefix would also match other groups, because escaped names begin with "id:". Give a scope for each group.`
	}
	if prefix == "." || prefix == ".." {
		return "A scope cannot have only dots as its prefix. Use a longer one."
	}
	if len(groupid.Escape(prefix)) > groupid.KeptBeforeHash {
		return "The prefix is too long for a scope. Use a shorter one."
	}
	return ""
}

func namesTopics(on resources) bool {
	if strings.Contains(on.name, "/") {
		return false
	}
	if on.isPrefix {
		return meta.ValidateNamePrefix("prefix", on.name) == nil
	}
	return meta.StreamName{Namespace: meta.DefaultNamespace, Name: on.name}.Validate() == nil
}

// pattern returns what follows the namespace in the scope for some topics or groups. A prefix that
// needs no escaping also covers the groups whose ids need it further on.
func pattern(on resources) string {
	name := on.name
	if on.kind == kmsg.ACLResourceTypeGroup && name != "" {
		name = groupid.Name(name)
	}
	if on.isPrefix {
		return name + "*"
	}
	return name
}
