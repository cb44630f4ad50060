package model

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const denied, unauthenticated = v1.Reason_REASON_PERMISSION_DENIED, v1.Reason_REASON_UNAUTHENTICATED

// as returns a copy of the run whose Connect calls present a token.
func (r *run) as(token string) *run {
	other := *r
	other.token = token
	return &other
}

// useTokens issues a token under another, checks what it allows, and then revokes its issuer or lets that expire.
func (r *run) useTokens() {
	const revocation, life = 5 * time.Second, 20 * time.Second
	s := r.pick(anyStream)
	if s == nil || !r.tokens {
		return
	}
	r.heal()
	verbs := []string{"read", "append", "consume", "manage"}
	r.random.Shuffle(len(verbs), func(i, j int) { verbs[i], verbs[j] = verbs[j], verbs[i] })
	verb, target, expires := verbs[0], oneOf(r, s.name, s.name+"*", s.namespace()+"/*", s.namespace()), r.oneIn(3)
	scope := verb + ":" + target
	r.say("use a token for %s; it expires: %t", scope, expires)
	request := &v1.CreateTokenRequest{Scopes: []string{"tokens," + verbs[1] + "," + scope}}
	if expires {
		request.Ttl = durationpb.New(life)
	}
	root, earliest := r.as(r.target.rootToken()), time.Now().Add(life)
	parent := call[v1.CreateTokenResponse](root, request)
	issuer, latest := r.as(parent.GetSecret()), time.Now().Add(life+time.Second)
	wider := []string{verbs[2] + ":" + target, verb + "," + verbs[2] + ":" + target, verb + ":*"}
	if target == s.name {
		wider = append(wider, scope+"*")
	}
	for _, more := range wider {
		expect[v1.CreateTokenResponse](issuer, &v1.CreateTokenRequest{Scopes: []string{scope, more}}, denied)
		expect[v1.CreateJwtResponse](issuer, &v1.CreateJwtRequest{Scopes: []string{more}}, denied)
	}
	for _, empty := range [][]string{nil, {verb + ":" + s.namespace() + "/"}} {
		expect[v1.CreateTokenResponse](issuer, &v1.CreateTokenRequest{Scopes: empty}, v1.Reason_REASON_INVALID_ARGUMENT)
		expect[v1.CreateJwtResponse](issuer, &v1.CreateJwtRequest{Scopes: empty}, v1.Reason_REASON_INVALID_ARGUMENT)
	}
	user := r.as(call[v1.CreateTokenResponse](issuer, &v1.CreateTokenRequest{Scopes: []string{scope}}).GetSecret())
	if r.oneIn(2) {
		user = r.as(call[v1.CreateJwtResponse](oneOf(r, issuer, user), &v1.CreateJwtRequest{Scopes: []string{scope}}).GetJwt())
	}
	user.entry++
	user.checkScope(s, verb, target)
	if !expires {
		oneOf(r, r.restartAll, func() {}, func() {
			r.inCopy(restoration{snapshot: r.snapshot()}, func(copied *run) { // The snapshot does not know of the revocation.
				expect[v1.GetStreamResponse](copied.as(parent.GetSecret()), &v1.GetStreamRequest{Stream: s.name}, unauthenticated)
			})
		})()
		call[v1.GetStreamResponse](user, &v1.GetStreamRequest{Stream: s.name})
		// In an outage of the bucket the first attempt fails, and its repetition finds no token.
		try[v1.RevokeTokenResponse](root, &v1.RevokeTokenRequest{Id: parent.GetToken().GetId()}, v1.Reason_REASON_NOT_FOUND)
		earliest, latest = time.Now(), time.Now().Add(revocation)
	}
	lasts("the token's life", earliest.Truncate(time.Second), latest, func() bool {
		_, reason := try[v1.GetStreamResponse](user, &v1.GetStreamRequest{Stream: s.name}, unauthenticated)
		return reason == accepted
	})
	r.useGroupScopes()
}

// checkScope tries every verb on a stream and on similar names. The requests name no existing incarnation, so they change nothing.
func (r *run) checkScope(s *stream, verb, target string) {
	covers := func(name string) bool {
		prefix, wild := strings.CutSuffix(target, "*")
		return name == target || namespaceOf(name) == target || wild && strings.HasPrefix(name, prefix)
	}
	none, refusals := new(uint64(1)), slices.Concat(streamGone, []v1.Reason{denied})
	for _, name := range []string{s.name, s.name + "x", s.namespace() + "/zz", s.namespace() + "x/" + s.topic()} {
		got := map[string]v1.Reason{}
		_, got["read"] = try[v1.ReadResponse](r, &v1.ReadRequest{Stream: name, Incarnation: none}, refusals...)
		_, got["read keys"] = try[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: name, Incarnation: none, Key: []byte("k")}, refusals...)
		_, got["append"] = try[v1.AppendResponse](r, &v1.AppendRequest{Stream: name, Incarnation: none, Records: []*v1.Record{{}}}, refusals...)
		_, got["append keys"] = try[v1.DeleteKeyResponse](r, &v1.DeleteKeyRequest{Table: name, Incarnation: none, Key: []byte("k")}, refusals...)
		_, got["both read and append"] = try[v1.AddToKeyResponse](r, &v1.AddToKeyRequest{Table: name, Incarnation: none, Key: []byte("k")}, refusals...)
		_, got["consume"] = try[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: name, Incarnation: none, Group: "g"}, refusals...)
		_, got["manage"] = try[v1.TrimResponse](r, &v1.TrimRequest{Stream: name, Incarnation: none}, refusals...)
		for action, reason := range got {
			if want := covers(name) && strings.HasPrefix(action, verb); (reason != denied) != want {
				fail("a token for %s:%s may %s in %s: %t, want %t", verb, target, action, name, !want, want)
			}
		}
	}
	for _, listed := range call[v1.ListStreamsResponse](r, &v1.ListStreamsRequest{Namespace: s.namespace()}).GetStreams() {
		if !covers(listed.GetName()) {
			fail("a token for %s lists %s", target, listed.GetName())
		}
	}
	expect[v1.ListSnapshotsResponse](r, &v1.ListSnapshotsRequest{}, denied)
}
