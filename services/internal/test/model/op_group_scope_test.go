package model

import (
	"slices"
	"strings"
	"testing"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// useGroupScopes checks which groups a token with a group scope and one without may use, while the namespace
// may require such scopes. It leaves the namespace as it was.
func (r *run) useGroupScopes() {
	s := r.pick(anyStream)
	if s == nil || !r.tokens {
		return
	}
	r.heal()
	root, required := r.as(r.target.rootToken()), r.oneIn(2)
	pattern := oneOf(r, "team-a", "team-*", "*")
	onStream, onGroups := "consume:"+s.name, "group:"+s.namespace()+"/"+pattern
	r.say("use a token for %s; the namespace requires group scopes: %t", onGroups, required)
	parent := call[v1.CreateTokenResponse](root, &v1.CreateTokenRequest{Scopes: []string{"tokens,read," + onStream, onGroups}})
	plain := call[v1.CreateTokenResponse](root, &v1.CreateTokenRequest{Scopes: []string{onStream}})
	issuer := r.as(parent.GetSecret())
	expect[v1.CreateTokenResponse](issuer, &v1.CreateTokenRequest{Scopes: []string{onStream}}, denied)
	expect[v1.CreateJwtResponse](issuer, &v1.CreateJwtRequest{Scopes: []string{onStream}}, denied)
	scopes := []string{oneOf(r, onStream, "read,"+onStream), onGroups}
	user := r.as(call[v1.CreateJwtResponse](issuer, &v1.CreateJwtRequest{Scopes: scopes}).GetJwt())
	if r.oneIn(2) {
		user = r.as(call[v1.CreateTokenResponse](issuer, &v1.CreateTokenRequest{Scopes: scopes}).GetSecret())
	}
	require := func(on bool) {
		settings := &v1.NamespaceSettings{RequireGroupScopes: &on}
		call[v1.UpdateNamespaceResponse](root, &v1.UpdateNamespaceRequest{Namespace: s.namespace(), Settings: settings})
	}
	if required {
		require(true)
		defer require(false)
	}
	oneOf(r, r.restartAll, func() {}, func() {})()
	user.entry++
	user.checkGroups(s, func(group string) bool { return namesGroup(pattern, group) })
	reserved, consumer := root.reservedGroups(s.namespace()), r.as(plain.GetSecret())
	consumer.checkGroups(s, func(group string) bool { return !required && !reserved(group) })
	consumer.checkOwnsNoGroup(s)
	for _, token := range []*v1.CreateTokenResponse{parent, plain} {
		// In an outage of the bucket the first attempt fails, and its repetition finds no token.
		try[v1.RevokeTokenResponse](root, &v1.RevokeTokenRequest{Id: token.GetToken().GetId()}, v1.Reason_REASON_NOT_FOUND)
	}
}

func namesGroup(pattern, group string) bool {
	prefix, wild := strings.CutSuffix(pattern, "*")
	return group == pattern || wild && strings.HasPrefix(group, prefix)
}

// reservedGroups asks the cluster, because a restore may have brought back tokens that were revoked.
func (r *run) reservedGroups(namespace string) func(group string) bool {
	var patterns []string
	for _, token := range call[v1.ListTokensResponse](r, &v1.ListTokensRequest{PageSize: 1000}).GetTokens() {
		for _, scope := range token.GetScopes() {
			if pattern, ok := strings.CutPrefix(scope, "group:"+namespace+"/"); ok && pattern != "*" {
				patterns = append(patterns, pattern)
			}
		}
	}
	return func(group string) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool { return namesGroup(pattern, group) })
	}
}

// checkOwnsNoGroup expects the refusal of every change that needs the verb manage or a group scope.
func (r *run) checkOwnsNoGroup(s *stream) {
	const group = "other"
	refusals, got := slices.Concat(streamGone, []v1.Reason{denied}), map[string]v1.Reason{}
	start := []*v1.PositionCommit{{Position: &v1.PositionCommit_Offset{}}}
	_, got["reset a group"] = try[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{Stream: s.name, Group: group, Rewind: true, Commits: start}, refusals...)
	_, got["delete a queue"] = try[v1.DeleteQueueResponse](r, &v1.DeleteQueueRequest{Stream: s.name, Group: group}, refusals...)
	_, got["cancel a job"] = try[v1.CancelJobResponse](r, &v1.CancelJobRequest{Stream: s.name, Group: group}, refusals...)
	_, got["discard dead letters"] = try[v1.DiscardDeadLettersResponse](r, &v1.DiscardDeadLettersRequest{Stream: s.name, Group: group, All: true}, refusals...)
	for change, reason := range got {
		if reason == accepted {
			fail("a token with only the verb consume may %s on %s", change, s.name)
		}
	}
}

// checkGroups tries some names as a queue, as a group and as a transactional id. The requests name no existing incarnation
// or producer, so they change nothing.
func (r *run) checkGroups(s *stream, allowed func(group string) bool) {
	none, refusals := new(uint64(1)), slices.Concat(streamGone, []v1.Reason{denied})
	for _, group := range []string{"team-a", "team-ab", "other"} {
		got := map[string]v1.Reason{}
		_, got["queue"] = try[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: s.name, Incarnation: none, Group: group}, refusals...)
		_, got["group"] = try[v1.GetProgressResponse](r, &v1.GetProgressRequest{Stream: s.name, Incarnation: none, Group: s.namespace() + "/" + group}, refusals...)
		producer := &v1.TransactionProducer{Id: s.namespace() + "/" + group}
		_, got["transactional id"] = try[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: producer}, denied, v1.Reason_REASON_PRODUCER_FENCED, v1.Reason_REASON_NOT_FOUND)
		for kind, reason := range got {
			if want := allowed(group); (reason != denied) != want {
				fail("the token may use the %s %s on %s: %t, want %t", kind, group, s.name, !want, want)
			}
		}
	}
}

// The seed of a history decides whether its cluster has tokens.
func TestGroupScopesHoldInHistoriesWithTokens(t *testing.T) {
	withTokens := 0
	for seed := uint64(1); seed <= 30 && withTokens < 2; seed++ {
		mustPass(t, history{seed: seed, steps: []step{{func(r *run) {
			if !r.tokens {
				return
			}
			withTokens++
			r.ensureNamespace("default")
			r.createIn("default", false)
			for range 4 {
				r.useGroupScopes()
			}
		}, seed}}})
	}
	if withTokens < 2 {
		t.Errorf("%d histories had tokens, want 2", withTokens)
	}
}
