package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// whyUntranslated returns why the scopes do not express all of a rule, or "" if they do.
func (h rights) whyUntranslated(r rule) string {
	if !r.allows() {
		return "Scopes cannot deny. An ALLOW rule that overlaps this one gives no scope for the denied operation."
	}
	if r.limitsHost() {
		return "A token works from any host, so this rule gives no scope. Limit the hosts with a firewall."
	}
	switch r.Type {
	case kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup:
		return h.whyNotGranted(r)
	case kmsg.ACLResourceTypeCluster:
		return h.whyNotOnCluster(r)
	case kmsg.ACLResourceTypeTransactionalId:
		return "Group scopes also cover transactional ids. If the token has any, add one for these ids, unless they begin with the name of its group and a hyphen."
	}
	return "Varve has no such resource."
}

// whyNotGranted is whyUntranslated for a rule that allows something on topics or groups.
func (h rights) whyNotGranted(r rule) string {
	if why := whyInexpressible(r); why != "" {
		return why
	}
	var reasons []string
	hasVerb := false
	for _, v := range verbs() {
		if !v.isPartOf(r) {
			continue
		}
		hasVerb = true
		if !h.has(v.name, r.resources()) {
			reasons = append(reasons, h.whyWithheld(v, r.resources()))
		}
	}
	if hasVerb {
		return strings.Join(reasons, " ")
	}
	return h.whyNotImplied(r)
}

func (h rights) whyWithheld(v verb, on resources) string {
	var denials []string
	for _, denial := range h.denials(v, on) {
		denials = append(denials, denial.String())
	}
	if len(denials) > 0 {
		return fmt.Sprintf("It gives no %s scope, because it overlaps %s. Give scopes for the names that remain allowed.", v.name, slices.Min(denials))
	}
	return "The verb manage allows CREATE, DELETE, ALTER and ALTER_CONFIGS together, and the rules allow only some of them. Add it if that is acceptable."
}

// whyNotImplied is for the operations without a verb of their own, which come with other scopes.
func (h rights) whyNotImplied(r rule) string {
	isGroupDeletion := r.Type == kmsg.ACLResourceTypeGroup && r.Operation == kmsg.ACLOperationDelete
	if !describes(r.Operation) && !isGroupDeletion {
		return "No scope allows this operation."
	}
	if h.hasAny(r.resources()) {
		return ""
	}
	return "No scope allows only this operation. It comes with the other scopes for these names, which allow more."
}

func (h rights) whyNotOnCluster(r rule) string {
	switch {
	case r.Operation == kmsg.ACLOperationIdempotentWrite:
		return "" // Every producer may be idempotent.
	case describes(r.Operation) && len(h.grants) > 0:
		return "" // Any scope allows describing its namespace, which a Kafka client sees as the cluster.
	case describes(r.Operation):
		return "No scope allows only describing a namespace. The scope monitor shows the state of the whole cluster."
	case r.Operation != kmsg.ACLOperationCreate:
		return "The verb cluster is for operators: it can copy or replace any stream. Give it, or manage on the namespace, yourself."
	case h.has(verbManage, resources{kind: kmsg.ACLResourceTypeTopic, isPrefix: true}):
		return ""
	}
	return "Creating any topic needs the verb manage, which also allows deleting it. Add it, or let the namespace create streams on their first append."
}

func describes(operation kmsg.ACLOperation) bool {
	return operation == kmsg.ACLOperationDescribe || operation == kmsg.ACLOperationDescribeConfigs
}
