package acl

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rule is one ACL.
type rule kadm.DescribedACL

// String returns the rule in the words of Kafka's tools: ALLOW User:a READ on TOPIC "orders".
func (r rule) String() string {
	resource := r.Type.String()
	if r.Pattern != kmsg.ACLResourcePatternTypeLiteral {
		resource += " " + r.Pattern.String()
	}
	text := fmt.Sprintf("%s %s %s on %s %q", r.Permission, r.Principal, r.Operation, resource, r.Name)
	if r.limitsHost() {
		return text + " from host " + r.Host
	}
	return text
}

func (r rule) allows() bool { return r.Permission == kmsg.ACLPermissionTypeAllow }

func (r rule) limitsHost() bool { return r.Host != "*" }

func (r rule) includes(operation kmsg.ACLOperation) bool {
	return r.Operation == operation || r.Operation == kmsg.ACLOperationAll
}

func (r rule) hasKnownPattern() bool {
	return r.Pattern == kmsg.ACLResourcePatternTypeLiteral || r.Pattern == kmsg.ACLResourcePatternTypePrefixed
}

// resources returns what the rule applies to. An unknown kind of pattern might match any name.
func (r rule) resources() resources {
	isWildcard := r.Pattern == kmsg.ACLResourcePatternTypeLiteral && r.Name == "*"
	if isWildcard || !r.hasKnownPattern() {
		return resources{kind: r.Type, isPrefix: true}
	}
	return resources{kind: r.Type, name: r.Name, isPrefix: r.Pattern == kmsg.ACLResourcePatternTypePrefixed}
}

// resources is one resource, or all whose names begin with a prefix.
type resources struct {
	kind     kmsg.ACLResourceType
	name     string
	isPrefix bool
}

// covers reports whether r includes all of other.
func (r resources) covers(other resources) bool {
	if r.kind != other.kind {
		return false
	}
	if r.isPrefix {
		return strings.HasPrefix(other.name, r.name)
	}
	return r == other
}

// overlaps reports whether some resource is in both. Of two such sets, one always includes the other.
func (r resources) overlaps(other resources) bool { return r.covers(other) || other.covers(r) }
