package cli_test

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/tiering"
)

// callRules says what each call needs when it names the namespace a and the stream a/b. A new call
// needs its name in one of these lines. Any scope on an object allows describing it.
func callRules() [][2]string {
	return [][2]string{
		{"append:a/b", "Append AppendSession CloseStream Produce"},
		{"read:a/b", "Read ReadSession LocateSegments CheckTail Fetch"},
		{"consume:a/b", "CommitPositions ListPositions"},
		{"consume:a/b", "JoinGroup Heartbeat LeaveGroup CommitShards StampCommits GetProgress DescribeGroup DeleteGroup"},
		{"consume:a/b", "GetJob CancelJob ListJobs RetryJob Receive Ack Nack Extend Reject ConfigureQueue DescribeQueue DeleteQueue"},
		{"consume:a/b", "ListDeadLetters RedriveDeadLetters DiscardDeadLetters"},
		{"consume:a/b", "DescribePush"},
		{"consume,manage:a/b", "ConfigurePush RotatePushSecret DeletePush"},
		{"read:a/b", "GetKey BatchKeys ListKeys WatchKeys"},
		{"append:a/b", "PutKey DeleteKey"},
		{"read,append:a/b", "AddToKey"},
		{"manage:a/b", "Trim Fence CreateStream CreateFeed SetFeedPatterns UpdateStream GrowStream DeleteStream"},
		{"append,manage:a/b", "BeginCopy AppendCopy PromoteCopy"},
		{"manage:a/b", "StopCopy"},
		{"describe:a", "DescribeCopies"},
		{"manage:a", "CreateNamespace UpdateNamespace DeleteNamespace AbortTransaction"},
		{"manage:a/b/*", "DeleteStreams"},
		{"describe:a/b", "GetStream DescribeFeed GetStreamStats"},
		{"describe:a", "GetNamespace ListStreams ListStreamStats ListFolder ListFolderStats ListQueueStreams ListGroups GetQuota"},
		{"describe:a", "InitTransactions JoinTransaction EndTransaction ListTransactions DescribeTransaction"},
		{"tokens:*", "CreateToken ListTokens EnableToken GetToken RevokeToken"},
		{"monitor:*", "DescribeShard ListWaitingShards ClusterStatus ListBrokers ListFeatures ListCatalogMembers ListSnapshots"},
		{"monitor:*", "GetClusterHealth MeasureRates GetBucketRequests MeasureBucket ListQuotas DescribeBucket ListLeftOut ListBackgroundJobs"},
		{"cluster:*", "AbandonShard MoveShard RepairShard DrainBroker FinalizeFeature Inherit AddCatalogMember RemoveCatalogMember"},
		{"cluster:*", "CreateSnapshot DeleteSnapshot UndeleteStream ConfirmClock SetQuota"},
		{"cluster:*", "RepairDamage ConfirmSettings AdoptLeftOut PurgeLeftOut"},
		{anyToken, "ListNamespaces CreateJwt"},
		{noClient, "Exchange CaptureShards GetBrokerHealth GetReplicaStats GetShardLoad GetBrokerJobs RunQueueOperation CallQueueShard GetQueueActivity StoreCopies AnnouncePurges ApplyDelete GetFeedMissed GetFeedLag CallGroupShard CallTransactionPeer ResetRootToken"},
	}
}

// The rules that are not scopes.
const (
	anyToken = "any token"
	noClient = "no client's token"
	everyone = "no token"
)

// exampleRequest returns a request whose name fields hold the objects of [callRules].
func exampleRequest(d protoreflect.MessageDescriptor) *dynamicpb.Message {
	values := map[protoreflect.Name]string{"stream": "a/b", "streams": "a/b", "table": "a/b", "namespace": "a", "group": "a/g", "id": "root.other"}
	if strings.Contains(string(d.Name()), "Transaction") {
		values["id"] = "a/id"
	}
	if d.Name() == "DeleteStreamsRequest" {
		values["prefix"] = "a/b/"
	}
	if strings.HasPrefix(string(d.Name()), "ListFolder") {
		values["prefix"] = "a/"
	}
	m := dynamicpb.NewMessage(d)
	for i := range d.Fields().Len() {
		switch f := d.Fields().Get(i); {
		case f.Kind() == protoreflect.StringKind && values[f.Name()] != "" && f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOfString(values[f.Name()]))
		case f.Kind() == protoreflect.StringKind && values[f.Name()] != "":
			m.Set(f, protoreflect.ValueOfString(values[f.Name()]))
		case f.Message() != nil && (f.Name() == "open" || f.Name() == "read" || f.Name() == "producer" && values["id"] == "a/id"):
			m.Set(f, protoreflect.ValueOfMessage(exampleRequest(f.Message())))
		}
	}
	return m
}

// An attempt makes one request with a token. It returns the code of a refusal, or 0 for any other
// outcome, and the refusal's text.
type attempt func(token string) (connect.Code, string)

func h2cClient(t *testing.T) *http.Client {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// callAttempt uses gRPC, in which all kinds of call look alike.
func callAttempt(t *testing.T, client *http.Client, address string, m protoreflect.MethodDescriptor) attempt {
	url := "http://" + address + "/" + string(m.Parent().FullName()) + "/" + string(m.Name())
	return func(token string) (connect.Code, string) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		stream := connect.NewClient[dynamicpb.Message, emptypb.Empty](client, url, connect.WithGRPC()).CallBidiStream(ctx)
		defer func() { _ = stream.CloseResponse() }()
		if token != "" {
			stream.RequestHeader().Set("Authorization", "Bearer "+token)
		}
		_, _ = stream.Send(exampleRequest(m.Input())), stream.CloseRequest() // Receive reports a failure.
		_, err := stream.Receive()
		if code := connect.CodeOf(err); code == connect.CodeUnauthenticated || code == connect.CodePermissionDenied || code == connect.CodeUnimplemented {
			return code, err.Error()
		}
		return 0, ""
	}
}

func routeAttempt(t *testing.T, address, path string, header http.Header) attempt {
	return func(token string) (connect.Code, string) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+path, nil)
		noErrors(t, err)
		if maps.Copy(r.Header, header); token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := http.DefaultClient.Do(r)
		noErrors(t, err)
		defer func() { _ = response.Body.Close() }()
		if got := response.Header.Get("Cache-Control"); got != "no-store" && response.StatusCode != http.StatusSwitchingProtocols {
			t.Errorf("GET %s: Cache-Control = %q, want no-store", path, got)
		}
		code := map[int]connect.Code{http.StatusUnauthorized: connect.CodeUnauthenticated, http.StatusForbidden: connect.CodePermissionDenied}[response.StatusCode]
		if code == 0 {
			return 0, ""
		}
		text, _ := io.ReadAll(response.Body)
		return code, string(text)
	}
}

// scopesFor returns a scope that satisfies a rule, and sets of scopes that come close.
func scopesFor(rule string) (right string, wrong []string) {
	verb, target, _ := strings.Cut(rule, ":")
	var otherVerbs []string
	for needed := range strings.SplitSeq(verb, ",") {
		others := slices.DeleteFunc(strings.Fields("read append consume manage tokens cluster monitor"), func(v string) bool {
			return v == needed || v == "cluster" && needed == "monitor"
		})
		otherVerbs = append(otherVerbs, strings.Join(others, ",")+":*")
	}
	const nearStream, nearNamespace = "all:a/bc all:a/b/* all:ab all:b/b", "all:ab all:b/a"
	switch {
	case rule == anyToken || rule == everyone:
		return "read:elsewhere", nil
	case rule == noClient:
		return "", []string{"all:*"}
	case rule == "describe:a":
		return "append:a/b", []string{nearNamespace}
	case verb == "describe":
		return "append:a/b", []string{nearStream}
	case verb == "tokens":
		return rule, otherVerbs
	case target == "a":
		return rule, append(otherVerbs, nearNamespace+" all:a/*")
	case strings.HasSuffix(target, "/*"):
		return rule, append(otherVerbs, "all:a/b all:a/b/c* all:a/bc all:b/b/*")
	case target == "*":
		return rule, append(otherVerbs, "all:a")
	}
	return rule, append(otherVerbs, nearStream)
}

func TestEveryCallAndRouteHasAnAccessRule(t *testing.T) {
	t.Parallel()
	s := startWithTokens(t)
	type entry struct {
		name, rule string
		try        attempt
	}
	rules, client := map[string]string{}, h2cClient(t)
	for _, line := range callRules() {
		for name := range strings.FieldsSeq(line[1]) {
			rules[name] = line[0]
		}
	}
	var entries []entry
	served, harmless := map[string]string{}, s.issue(s.root, "", "read:elsewhere", 0)
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := 0; file.Package() == "varve.v1" && i < file.Services().Len(); i++ {
			for j, methods := 0, file.Services().Get(i).Methods(); j < methods.Len(); j++ {
				m := methods.Get(j)
				if rules[string(m.Name())] == "" {
					t.Errorf("%s has no line in callRules", m.FullName())
					continue
				}
				try := callAttempt(t, client, s.address, m)
				if code, _ := try(harmless); code != connect.CodeUnimplemented { // Otherwise there is nothing to protect.
					served[string(m.Name())] = rules[string(m.Name())]
					entries = append(entries, entry{string(m.FullName()), rules[string(m.Name())], try})
				}
			}
		}
	}
	if served["Append"] == "" || served["Exchange"] == "" {
		t.Fatalf("served calls = %v, want those of clients and of brokers", served)
	}
	upgrade := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"varve-link/1"}, "Varve-Silence-Ms": {"20000"}}
	segment := tiering.SegmentKey{Shard: meta.ShardID{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Incarnation: 1}, Lineage: 1, Epoch: 1, Base: 1, ID: [16]byte{1}}
	for _, route := range []struct {
		path, rule string
		header     http.Header
	}{
		{"/healthz", everyone, nil},
		{"/readyz", everyone, nil},
		{"/grpc.health.v1.Health/Check", everyone, nil},
		{"/metrics", "monitor:*", nil},
		{"/" + segment.String(), "read:a/b", http.Header{"Range": {"bytes=0-9"}}},
		{link.AppendPath, anyToken, upgrade}, // The link's sessions are checked below.
		{"/varve.v1.PeerService/link", noClient, upgrade},
		{"/varve.v1.PeerService/calls", noClient, upgrade},
		{"/varve.v1.PeerService/probe", noClient, nil},
		{"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", anyToken, nil},
		{"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", anyToken, nil},
		{link.BrokersPath, anyToken, http.Header{link.RelayHeader: {"other"}}},
		{"/a/route/that/is/added/later", anyToken, nil},
	} {
		entries = append(entries, entry{"GET " + route.path, route.rule, routeAttempt(t, s.address, route.path, route.header)})
	}
	entries = append(entries, entry{"a session on a link", "append:a/b", linkAttempt(t, s.address)})
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })

	invalid := invalidTokens(t, s)
	tokens := map[string]string{}
	tokenFor := func(scopes string) string {
		if tokens[scopes] == "" {
			tokens[scopes] = s.issue(s.root, "", scopes, 0)
		}
		return tokens[scopes]
	}
	refusals := func() (texts []string) {
		for _, e := range entries {
			_, wrong := scopesFor(e.rule)
			for _, scopes := range wrong {
				code, text := e.try(tokenFor(scopes))
				if texts = append(texts, text); code != connect.CodePermissionDenied {
					t.Errorf("%s with %s: code = %v, want permission_denied", e.name, scopes, code)
				}
			}
		}
		return texts
	}
	before := refusals()
	_, err := s.dial(s.root).CreateStream(t.Context(), "a/b")
	noErrors(t, err)
	s.issue(s.root, "other", "read:a", 0)
	if after := refusals(); !slices.Equal(before, after) {
		t.Errorf("refusals reveal that the objects exist:\nbefore: %q\nafter:  %q", before, after)
	}
	for _, e := range entries {
		for kind, token := range invalid {
			if code, text := e.try(token); (code == connect.CodeUnauthenticated) == (e.rule == everyone) || token != "" && strings.Contains(text, token) {
				t.Errorf("%s, which needs %s, with %s: code = %v, %s", e.name, e.rule, kind, code, text)
			}
		}
		if right, _ := scopesFor(e.rule); right != "" {
			if code, text := e.try(tokenFor(right)); code != 0 {
				t.Errorf("%s with %s was refused: %s", e.name, right, text)
			}
		}
	}
	s.stop()
	checkAuditLog(t, s, served, append(slices.Collect(maps.Values(tokens)), slices.Collect(maps.Values(invalid))...))
}

// invalidTokens returns credentials that had every right, or never had any.
func invalidTokens(t *testing.T, s *tokenServer) map[string]string {
	revoked := s.issue(s.root, "revoked", "all:*", 0)
	invalid := map[string]string{
		"no token": "", "an unknown token": "varve_tok_unknown", "a revoked token": revoked,
		"a token under a revoked one": s.issue(revoked, "", "all:*", 0), "the JWT of a revoked token": s.jwt(revoked, 0),
		"an expired JWT": s.jwt(s.root, time.Second), "an expired token": s.issue(s.root, "expired", "all:*", time.Second),
	}
	root := s.dial(s.root)
	_, err := root.RevokeToken(t.Context(), "revoked")
	noErrors(t, err)
	for {
		token, err := root.Token(t.Context(), "expired")
		if noErrors(t, err); token.GetExpired() {
			return invalid
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// checkAuditLog checks that the log names a token for every change and refusal, and has no polling and no secret.
func checkAuditLog(t *testing.T, s *tokenServer, rules map[string]string, secrets []string) {
	log := s.Output()
	for name, rule := range rules {
		verb, _, _ := strings.Cut(rule, ":")
		logged := func(outcome string) bool {
			return regexp.MustCompile("/" + name + ` token=root\.\S+ (object=\S+ )?outcome=` + outcome).MatchString(log)
		}
		change := strings.HasSuffix(verb, "manage") || verb == "cluster" || verb == "tokens" && name != "ListTokens" && name != "GetToken"
		change = change && name != "AppendCopy" // It appends records, and a long copy would flood the log.
		if logged("(ok|failed)") != change && verb != "consume" && rule != anyToken {
			t.Errorf("%s, which needs %s, has an audit line = %t", name, rule, !change)
		}
		if !logged("denied") && rule != anyToken && name != "Exchange" {
			t.Errorf("the refusal of %s has no audit line", name)
		}
	}
	has(t, log, "DeleteStream token=root.", " object=a/b outcome=denied", " object=a/b outcome=ok", "RevokeToken token=root outcome=ok revoked=root.revoked")
	has(t, log, `call="GET /metrics" token=root.`, "call="+link.AppendPath+" token=root.", "token=root.expired outcome=unauthenticated reason=expired")
	for _, secret := range append(secrets, s.root) {
		if secret != "" && strings.Contains(log, secret) {
			t.Errorf("the log contains the secret %s", secret)
		}
	}
}

// linkAttempt opens an append session on a link.
func linkAttempt(t *testing.T, address string) attempt {
	return func(token string) (connect.Code, string) {
		conn, refusal, err := openLinkSession(t, address, token)
		if errors.Is(err, link.ErrRefused) && strings.Contains(err.Error(), "401") {
			return connect.CodeUnauthenticated, ""
		}
		noErrors(t, err)
		conn.Close()
		if strings.HasSuffix(refusal.GetReason().String(), "PERMISSION_DENIED") {
			return connect.CodePermissionDenied, refusal.GetMessage()
		}
		return 0, ""
	}
}
