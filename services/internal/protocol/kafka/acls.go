package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file shows the scopes of tokens as ACLs and as authorized operations.

// topicOperations has the operations on a topic that each verb allows.
var topicOperations = map[access.Verb][]kmsg.ACLOperation{
	access.Describe: {kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs},
	access.Read:     {kmsg.ACLOperationRead},
	access.Append:   {kmsg.ACLOperationWrite},
	access.Manage:   {kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs},
}

// clusterOperations is the same for the cluster, which is the connection's namespace.
var clusterOperations = map[access.Verb][]kmsg.ACLOperation{
	access.Describe: {kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationIdempotentWrite},
	access.Manage:   {kmsg.ACLOperationCreate},
}

// authorizedOperations returns the bits of what the caller may do to a topic, or for "" to the cluster.
func (s *Server) authorizedOperations(ctx context.Context, c *call, topic string) (bits int32) {
	allows, err := s.api.Authority().Rights(ctx, c.caller.Principal)
	if err != nil {
		return math.MinInt32 // Not known.
	}
	table := topicOperations
	if topic == "" {
		table = clusterOperations
	}
	for verb, operations := range table {
		for _, operation := range operations {
			if allows(access.Action{Verb: verb, Namespace: c.namespace, Stream: topic}) {
				bits |= 1 << operation
			}
		}
	}
	return bits
}

type aclResource struct {
	kind    kmsg.ACLResourceType
	pattern kmsg.ACLResourcePatternType
	name    string
}

type acl struct {
	aclResource
	operation kmsg.ACLOperation
}

// aclsOf returns what a token allows in a namespace.
func aclsOf(token access.Token, namespace string, requiresGroupScopes bool) (acls []acl) {
	anyGroup := token.GroupRights(namespace).Unrestricted(requiresGroupScopes)
	for verb, target := range token.Grants() {
		if target.Extent != access.Everything && target.Namespace != namespace || strings.Contains(target.Name, "/") {
			continue
		}
		if verb == access.Group {
			acls = append(acls, groupACLs(target)...)
			continue
		}
		topics := aclResource{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, cmp.Or(target.Name, "*")}
		if target.Extent == access.StreamPrefix && target.Name != "" {
			topics.pattern = kmsg.ACLResourcePatternTypePrefixed
		}
		for _, operation := range slices.Concat(topicOperations[verb], topicOperations[access.Describe]) {
			acls = append(acls, acl{topics, operation})
		}
		if verb == access.Consume && anyGroup {
			acls = append(acls, acl{aclResource{kmsg.ACLResourceTypeGroup, kmsg.ACLResourcePatternTypeLiteral, "*"}, kmsg.ACLOperationRead})
		}
	}
	return withoutRepeats(acls, itself)
}

// groupACLs returns what a group scope allows, under the ids that Kafka clients use.
func groupACLs(target access.Target) []acl {
	groups := aclResource{kmsg.ACLResourceTypeGroup, kmsg.ACLResourcePatternTypeLiteral, "*"}
	if target.Extent == access.OneStream {
		groups.name = groupid.ID(target.Name)
	} else if target.Name != "" {
		groups.pattern = kmsg.ACLResourcePatternTypePrefixed
		groups.name = groupid.ID(target.Name)
	}
	ids := groups
	ids.kind = kmsg.ACLResourceTypeTransactionalId
	return []acl{
		{groups, kmsg.ACLOperationRead}, {groups, kmsg.ACLOperationDescribe}, {groups, kmsg.ACLOperationDelete},
		{ids, kmsg.ACLOperationWrite}, {ids, kmsg.ACLOperationDescribe},
	}
}

func (a acl) matches(r *kmsg.DescribeACLsRequest) bool {
	named := r.ResourceName == nil || *r.ResourceName == a.name
	switch r.ResourcePatternType {
	case kmsg.ACLResourcePatternTypeMatch:
		named = named || a.name == "*" || a.pattern == kmsg.ACLResourcePatternTypePrefixed && strings.HasPrefix(*r.ResourceName, a.name)
	case kmsg.ACLResourcePatternTypeAny, a.pattern:
	default:
		return false
	}
	return named && (r.ResourceType == kmsg.ACLResourceTypeAny || r.ResourceType == a.kind) &&
		(r.Operation == kmsg.ACLOperationAny || r.Operation == a.operation) &&
		(r.Host == nil || *r.Host == "*") && r.PermissionType != kmsg.ACLPermissionTypeDeny
}

func (s *Server) describeACLs(ctx context.Context, c *call, r *kmsg.DescribeACLsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	out, places := &kmsg.DescribeACLsResponse{}, map[aclResource]int{}
	tokens, err := s.visibleTokens(ctx, c)
	required := false
	if err == nil {
		required, err = s.api.RequiresGroupScopes(ctx, c.namespace)
	}
	if err != nil {
		tokens = nil
	}
	for _, token := range tokens {
		user := "User:" + token.ID
		if token.Disabled || token.Expired || r.Principal != nil && *r.Principal != user {
			continue
		}
		acls := slices.DeleteFunc(aclsOf(token, c.namespace, required), func(a acl) bool { return !a.matches(r) })
		if !c.reserve(int64(len(acls) * (elementBytes + len(user)))) {
			out.Resources, err = nil, errNoMemory
			break
		}
		for _, a := range acls {
			if _, known := places[a.aclResource]; !known {
				places[a.aclResource] = len(out.Resources)
				out.Resources = append(out.Resources, kmsg.DescribeACLsResponseResource{
					ResourceType: a.kind, ResourceName: a.name, ResourcePatternType: a.pattern,
				})
			}
			resource := &out.Resources[places[a.aclResource]]
			resource.ACLs = append(resource.ACLs, kmsg.DescribeACLsResponseResourceACL{
				Principal: user, Host: "*", Operation: a.operation, PermissionType: kmsg.ACLPermissionTypeAllow,
			})
		}
	}
	out.ErrorCode, out.ErrorMessage = c.code(err, clusterCodes()), message(err)
	return out
}

// visibleTokens returns the caller's token and, if it may manage tokens, those under it.
func (s *Server) visibleTokens(ctx context.Context, c *call) (tokens []access.Token, _ error) {
	if s.api.Authority() == nil {
		return nil, refuse(CodeSecurityDisabled, "this broker does not use tokens, so it has no ACLs")
	}
	allows, err := s.api.Authority().Rights(ctx, c.caller.Principal)
	if err != nil {
		return nil, err
	}
	if !allows(access.Action{Verb: access.Tokens}) {
		own, err := s.api.Tokens.Get(ctx, c.caller, "")
		return []access.Token{own}, err
	}
	for after := ""; ; {
		page, next, err := s.api.Tokens.List(ctx, c.caller, after, 0)
		if err != nil {
			return nil, err
		}
		tokens, after = append(tokens, page...), next
		if next == "" {
			return tokens, nil
		}
	}
}

// clusterCodes suits a request that names no topic.
func clusterCodes() codes {
	special := adminCodes(CodeInvalidRequest)
	special[api.ClassDenied], special[api.ClassUnauthenticated] = CodeClusterAuthorizationFailed, CodeClusterAuthorizationFailed
	return special
}
