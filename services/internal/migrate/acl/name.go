package acl

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
)

// The Kafka listener gives a group whose id is no valid name an escaped name. That mapping is stored
// with the positions, so it cannot change.
const (
	escapedPrefix = "id:"
	// keptBeforeHash is how much remains of an escaped name that is too long.
	keptBeforeHash = 200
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
	if strings.HasPrefix(prefix, escapedPrefix) {
		return `A scope with this prefix would also match other groups, because escaped names begin with "id:". Give a scope for each group.`
	}
	if prefix == "." || prefix == ".." {
		return "A scope cannot have only dots as its prefix. Use a longer one."
	}
	if len(escapeGroup(prefix)) > keptBeforeHash {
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
		name = groupName(name)
	}
	if on.isPrefix {
		return name + "*"
	}
	return name
}

// groupName returns the name that the Kafka listener gives to the group with an id.
func groupName(id string) string {
	if meta.ValidateGroup(id) == nil {
		return id
	}
	name := escapeGroup(id)
	if len(name) > meta.MaxWideNameLen {
		return fmt.Sprintf("%s+%.16x", name[:keptBeforeHash], sha256.Sum256([]byte(id)))
	}
	return name
}

func escapeGroup(id string) string {
	const unescaped = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	name := []byte(escapedPrefix)
	for _, b := range []byte(id) {
		if strings.IndexByte(unescaped, b) >= 0 {
			name = append(name, b)
		} else {
			name = fmt.Appendf(name, "=%02X", b)
		}
	}
	return string(name)
}
