package acl

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/security/access"
)

// request is something that a client asks of Kafka.
type request struct {
	principal string
	host      string
	operation kmsg.ACLOperation
	kind      kmsg.ACLResourceType
	name      string
}

// kafkaAllows decides one request as Kafka's authorizer does.
func kafkaAllows(acls kadm.DescribedACLs, r request) bool {
	allowed := false
	for _, acl := range acls {
		named := acl.Name == r.name || acl.Name == "*"
		if acl.Pattern == kadm.ACLPatternPrefixed {
			named = strings.HasPrefix(r.name, acl.Name)
		}
		forCaller := (acl.Principal == r.principal || acl.Principal == "User:*") && (acl.Host == r.host || acl.Host == "*")
		forOperation := acl.Operation == r.operation || acl.Operation == kadm.OpAll
		if acl.Type != r.kind || !named || !forCaller || !forOperation {
			continue
		}
		if acl.Permission == kmsg.ACLPermissionTypeDeny {
			return false
		}
		allowed = true
	}
	return allowed
}

func scopesAllow(scopes []string, verb, name string) bool {
	return slices.ContainsFunc(scopes, func(scope string) bool {
		verbs, pattern, _ := strings.Cut(scope, ":n/")
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		named := pattern == groupid.Name(name)
		if isPrefix {
			named = strings.HasPrefix(name, prefix) || strings.HasPrefix(groupid.Name(name), prefix)
		}
		return named && slices.Contains(strings.Split(verbs, ","), verb)
	})
}

func drawACL(t *rapid.T) kadm.DescribedACL {
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	return kadm.DescribedACL{
		Principal:  rapid.SampledFrom([]string{"User:a", "User:*", "User:b"}).Draw(t, "principal"),
		Host:       rapid.SampledFrom([]string{"*", "*", "*", "h"}).Draw(t, "host"),
		Type:       rapid.SampledFrom([]kmsg.ACLResourceType{kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup}).Draw(t, "type"),
		Name:       rapid.SampledFrom([]string{"*", "a", "ab", "b", "a*"}).Draw(t, "name"),
		Pattern:    rapid.SampledFrom([]kadm.ACLPattern{kadm.ACLPatternLiteral, kadm.ACLPatternPrefixed}).Draw(t, "pattern"),
		Operation:  rapid.SampledFrom([]kadm.ACLOperation{kadm.OpRead, kadm.OpAll, kadm.OpWrite, kadm.OpDelete, kadm.OpDescribe}).Draw(t, "operation"),
		Permission: rapid.SampledFrom([]kmsg.ACLPermissionType{allow, allow, allow, deny}).Draw(t, "permission"),
	}
}

// The scopes allow nothing that Kafka refused, and they allow less only if the report names a rule.
func TestScopesAgreeWithKafkasAuthorizer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		acls := rapid.SliceOfN(rapid.Custom(drawACL), 1, 8).Draw(t, "acls")
		report := Translate(acls, "n")
		reordered := Translate(rapid.Permutation(acls).Draw(t, "order"), "n")
		if diff := cmp.Diff(report, reordered); diff != "" {
			t.Fatalf("the report depends on the order of the rules:\n%s", diff)
		}
		for _, principal := range report.Principals {
			if err := access.CheckRuleScopes(principal.Scopes); err != nil {
				t.Fatalf("a token with the scopes %q is refused: %v", principal.Scopes, err)
			}
			warned := slices.ContainsFunc(report.Untranslated, func(r Rule) bool {
				return r.Principal == principal.Name || r.Principal == everybody
			})
			compareWithKafka(t, acls, principal, warned)
		}
	})
}

func compareWithKafka(t *rapid.T, acls kadm.DescribedACLs, principal Principal, warned bool) {
	for _, c := range []struct {
		verb      string
		operation kmsg.ACLOperation
		kind      kmsg.ACLResourceType
	}{
		{"read", kadm.OpRead, kmsg.ACLResourceTypeTopic},
		{"append", kadm.OpWrite, kmsg.ACLResourceTypeTopic},
		{"manage", kadm.OpDelete, kmsg.ACLResourceTypeTopic},
		{"group", kadm.OpRead, kmsg.ACLResourceTypeGroup},
	} {
		names := []string{"a", "ab", "abc", "ac", "b", "c"}
		if c.verb == "group" {
			names = append(names, "a b", "a*", "*a")
		}
		for _, name := range names {
			got := scopesAllow(principal.Scopes, c.verb, name)
			for _, host := range []string{"h", "other"} {
				want := kafkaAllows(acls, request{principal.Name, host, c.operation, c.kind, name})
				if got && !want {
					t.Fatalf("%v may %s %q, which Kafka refuses from host %s", principal, c.verb, name, host)
				}
				if want && !got && !warned {
					t.Fatalf("%v may not %s %q, which Kafka allows, and the report names no rule", principal, c.verb, name)
				}
			}
		}
	}
}
