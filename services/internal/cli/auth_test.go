package cli_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// tokenServer is a server with --auth and its root token.
type tokenServer struct {
	*server
	root string
}

func startWithTokens(t *testing.T, more ...string) *tokenServer {
	data := t.TempDir()
	return &tokenServer{dev(t, append([]string{"--auth", "--data", data, "--log-level", "debug"}, more...)...), readRootToken(t, data)}
}

func readRootToken(t *testing.T, data string) string {
	t.Helper()
	path := filepath.Join(data, "root-token")
	secret, err := os.ReadFile(path)
	noErrors(t, err)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%s = %v, %v, want mode 0600", path, info.Mode(), err)
	}
	return strings.TrimSpace(string(secret))
}

func (s *tokenServer) dial(token string) *sdk.Client {
	s.t.Helper()
	c, err := sdk.Dial(s.address, sdk.Options{Token: token})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *tokenServer) issue(issuer, name, scopes string, ttl time.Duration) string {
	s.t.Helper()
	c := s.dial(issuer)
	issued, err := c.CreateToken(s.t.Context(), name, strings.Fields(scopes), ttl)
	if err := errors.Join(err, c.Close()); err != nil {
		s.t.Fatal(err)
	}
	return issued.GetSecret()
}

func (s *tokenServer) jwt(holder string, ttl time.Duration) string {
	s.t.Helper()
	issued, err := s.dial(holder).CreateJWT(s.t.Context(), []string{"all:*"}, ttl)
	if err != nil {
		s.t.Fatal(err)
	}
	return issued.GetJwt()
}

// withToken adds a token, and optionally the broker to relay to, to every request.
type withToken struct {
	next         http.RoundTripper
	token, relay string
}

func (w withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	if w.token != "" {
		r.Header.Set("Authorization", "Bearer "+w.token)
	}
	if w.relay != "" {
		r.Header.Set(link.RelayHeader, w.relay)
	}
	return w.next.RoundTrip(r)
}

func (w withToken) Do(r *http.Request) (*http.Response, error) { return w.RoundTrip(r) }

// openLinkSession opens a link with a session on a/b. It returns the detail if the session is refused.
func openLinkSession(t *testing.T, address, token string) (*link.Conn, *varvev1.ErrorDetail, error) {
	conn, err := link.DialWith(t.Context(), withToken{next: &http.Transport{DisableKeepAlives: true}, token: token}, "http://"+address+link.AppendPath, patience)
	if err != nil {
		return nil, nil, err
	}
	t.Cleanup(conn.Close)
	open, _ := proto.Marshal(&varvev1.AppendSessionOpen{Stream: "a/b"})
	conn.Post(1, link.Open, nil, open)
	h, err := conn.Next()
	if err != nil {
		return nil, nil, err
	}
	payload, err := conn.Payload()
	if err != nil || h.Kind != link.End {
		return conn, nil, err
	}
	refusal := new(varvev1.ErrorDetail)
	return conn, refusal, proto.Unmarshal(payload, refusal)
}

// openSessions opens every kind of session and long wait on stream a/b, directly and through other
// brokers. Each function waits for the end of one, and returns an error unless the token ended it.
func openSessions(t *testing.T, c *cluster, token string) map[string]func() error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	transport := h2cClient(t).Transport
	streams := func(broker int, relay string) varvev1connect.StreamServiceClient {
		return varvev1connect.NewStreamServiceClient(withToken{transport, token, relay}, "http://"+c.servers[broker].address)
	}
	refused := func(err error) error {
		if connect.CodeOf(err) == connect.CodeUnauthenticated {
			return nil
		}
		return fmt.Errorf("it ended with: %w", err)
	}
	ended := func(error) error { return ctx.Err() } // A connection that is cut gives no reason.
	waits := map[string]func() error{}
	background := func(name string, wait func() error) {
		done := make(chan error, 1)
		go func() { done <- wait() }()
		waits[name] = func() error { return <-done }
	}
	for name, wait := range longPolls(ctx, t, c, token) {
		background(name, func() error { return refused(wait()) })
	}
	read := &varvev1.ReadRequest{Stream: "a/b", Wait: durationpb.New(time.Hour)}
	for i := range c.servers {
		background(fmt.Sprint("a waiting read on broker ", i), func() error { _, err := streams(i, "").Read(ctx, read); return refused(err) })
	}
	background("a measurement of rates", func() error {
		stats := varvev1connect.NewStatsServiceClient(withToken{next: transport, token: token}, "http://"+c.servers[0].address)
		_, err := stats.MeasureRates(ctx, &varvev1.MeasureRatesRequest{Period: durationpb.New(time.Minute)})
		return refused(err)
	})
	shard, err := (&tokenServer{server: c.servers[0]}).dial(token).DescribeShard(ctx, sdk.Shard{Stream: "a/b"})
	noErrors(t, err)
	name := shard.GetLeader().GetBroker()
	leader := int(name[len(name)-1] - '1')
	for way, client := range map[string]varvev1connect.StreamServiceClient{"direct": streams(leader, ""), "relayed": streams((leader+1)%3, name)} {
		judge := map[string]func(error) error{"direct": refused, "relayed": ended}[way]
		follow, err := client.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: "a/b", Follow: true}})
		if noErrors(t, err); !follow.Receive() {
			t.Fatal(follow.Err())
		}
		background("a "+way+" follow", func() error {
			for follow.Receive() {
			}
			return judge(follow.Err())
		})
		session, err := client.AppendSession(ctx)
		noErrors(t, err)
		noErrors(t, session.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/b"}}))
		_, err = session.Receive()
		noErrors(t, err)
		background("a "+way+" append session", func() error {
			defer func() { _ = session.CloseRequest() }()
			_, err := session.Receive()
			return judge(err)
		})
	}
	conn, refusal, err := openLinkSession(t, c.servers[leader].address, token)
	if err != nil || refusal != nil {
		t.Fatalf("opening a session on a link: %v, %v", refusal, err)
	}
	context.AfterFunc(ctx, conn.Close)
	background("a link", func() error { _, err := conn.Next(); return ended(err) })
	return waits
}

func TestClusterWithTokens(t *testing.T) {
	t.Parallel()
	clock := filepath.Join(t.TempDir(), "clock")
	noErrors(t, os.WriteFile(clock, []byte("0s"), 0o600))
	c := startCluster(t, 3, "--auth", "--test-clock", clock)
	files, _ := filepath.Glob(filepath.Join(c.dir, "*", "data", "root-token*"))
	if len(files) != 1 {
		t.Fatalf("root token files = %q, want one", files)
	}
	first := readRootToken(t, filepath.Dir(files[0]))
	// Any broker's data directory can issue a new root token, through any broker.
	s := &tokenServer{c.servers[0], strings.TrimSpace(good(t, c.servers[0].address, "", "token", "root", "--data", c.Data(1)))}
	refuses(t, s.address, "the token is not valid", "token", "list", "--token", first)
	setenv(t, "VARVE_TOKEN="+s.root)

	// The brokers replicate, report their health and figures, and capture shards for each other.
	good(t, c.all, "one\n", "append", "a/b")
	c.copied("a/b", 1)
	c.until("1 healthy, 0 under-replicated", "cluster", "status")
	reader := s.issue(s.root, "reader", "read:a/b", 0)
	for _, broker := range c.servers {
		has(t, good(t, broker.address, "", "ls", "--token", reader), "records 1")
		if out := good(t, broker.address, "", "snapshot", "create"); strings.Contains(out, "missing") {
			t.Errorf("a snapshot lacks shards: %s", out)
		}
	}

	parent := s.issue(s.root, "parent", "all:*", 0)
	for _, step := range []struct {
		name, token string
		end         func()
	}{
		{"revocation", s.issue(parent, "child", "all:*", 0), func() { good(t, c.servers[2].address, "", "token", "revoke", "parent") }},
		{"expiry", s.jwt(s.root, time.Hour), func() { noErrors(t, os.WriteFile(clock, []byte("2h"), 0o600)) }},
	} {
		sessions := openSessions(t, c, step.token)
		step.end()
		for name, wait := range sessions {
			if err := wait(); err != nil {
				t.Errorf("%s did not end %s: %v", step.name, name, err)
			}
		}
	}

	// Without the catalog, the last broker cannot learn of a revocation.
	member := s.issue(s.root, "member", "consume:a/b", 0)
	c.kill(1)
	c.kill(2)
	streams := varvev1connect.NewStreamServiceClient(withToken{next: h2cClient(t).Transport, token: reader}, "http://"+s.address)
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		_, err := streams.Read(ctx, &varvev1.ReadRequest{Stream: "a/b"})
		if cancel(); connect.CodeOf(err) == connect.CodeUnavailable && strings.Contains(err.Error(), "cannot reach the catalog to check the token") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("a broker without a catalog still accepts tokens: %v", err)
		}
	}
	// A heartbeat continues a session, so it gets as far as the coordinator, which has no quorum here.
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	consumers := varvev1connect.NewConsumerServiceClient(withToken{next: h2cClient(t).Transport, token: member}, "http://"+s.address)
	_, err := consumers.Heartbeat(ctx, &varvev1.HeartbeatRequest{Group: "a/g", Streams: []string{"a/b"}, Member: "m"})
	if err != nil && strings.Contains(err.Error(), "token") {
		t.Errorf("a broker without a catalog refused the token of a heartbeat: %v", err)
	}
}

func TestRevocationCutsAReaderThatHasStalled(t *testing.T) {
	t.Parallel()
	s := startWithTokens(t)
	root, token := s.dial(s.root), s.issue(s.root, "reader", "read:a", 0)
	for range 32 { // More than the connection's buffers hold.
		value := make([]byte, 512<<10)
		_, _ = rand.Read(value) // It never fails.
		_, err := root.Append(t.Context(), "a/b", []sdk.Record{{Value: value}})
		noErrors(t, err)
	}
	streams := varvev1connect.NewStreamServiceClient(withToken{next: h2cClient(t).Transport, token: token}, "http://"+s.address)
	session, err := streams.ReadSession(t.Context(), &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{
		Stream: "a/b", Follow: true, Start: &varvev1.ReadRequest_FromStart{FromStart: true},
	}})
	if noErrors(t, err); !session.Receive() {
		t.Fatal(session.Err())
	}
	defer func() { _ = session.Close() }()
	_, err = root.RevokeToken(t.Context(), "reader")
	noErrors(t, err)
	// The write timeout of a minute would end the session too, so the wait is shorter than that.
	const want = `varve_rpc_failures_total{code="unauthenticated",procedure="/varve.v1.StreamService/ReadSession"} 1`
	metrics := &http.Client{Transport: withToken{next: http.DefaultTransport, token: s.root}}
	for end := time.Now().Add(45 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		response, err := metrics.Get("http://" + s.address + "/metrics")
		noErrors(t, err)
		text, err := io.ReadAll(response.Body)
		if noErrors(t, err, response.Body.Close()); strings.Contains(string(text), want) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the metrics never showed %s", want)
		}
	}
}

func TestListsShowOnlyWhatTheTokenMaySee(t *testing.T) {
	t.Parallel()
	s := startWithTokens(t)
	root, transport := s.dial(s.root), h2cClient(t).Transport
	for name := range strings.FieldsSeq("a/a a/b a/b-x a/b/c a/b/d a/bc a/z a-b/x ab/x b/x b/y c/x") {
		_, err := root.CreateStream(t.Context(), name)
		noErrors(t, err)
	}
	for _, c := range []struct{ scopes, streams, namespaces string }{
		{"read:a/b", "a/b", "a"},
		{"read:a/b/* append:a/b/c read:a/none read:none", "a/b/c a/b/d", "a"},
		{"read:a/b* manage:b append:a-b/x read:a/a", "a-b/x a/a a/b a/b-x a/bc a/b/c a/b/d b/x b/y", "a a-b b"},
		{"append:*", "a-b/x a/a a/b a/b-x a/bc a/z a/b/c a/b/d ab/x b/x b/y c/x", "a a-b ab b c"},
	} {
		client := withToken{next: transport, token: s.issue(s.root, "", c.scopes, 0)}
		catalog, stats := varvev1connect.NewCatalogServiceClient(client, "http://"+s.address), varvev1connect.NewStatsServiceClient(client, "http://"+s.address)
		// check pages through a list. A page token is always the last name of its page.
		check := func(what, all, prefix string, page func(token string, size uint32) (names []string, next string, err error)) {
			want := slices.DeleteFunc(strings.Fields(all), func(name string) bool { return !strings.HasPrefix(name, prefix) })
			slices.SortStableFunc(want, func(a, b string) int {
				key := func(name string) string {
					namespace, rest, _ := strings.Cut(name, "/")
					return strings.TrimSuffix(namespace+"/"+strings.ReplaceAll(rest, "/", "~"), "/")
				}
				return strings.Compare(key(a), key(b))
			})
			for _, size := range []uint32{1, 2, 100} {
				var got []string
				for token, more := "", true; more; more = token != "" {
					names, next, err := page(token, size)
					noErrors(t, err)
					if token != "" && len(names) == 0 || next != "" && (len(names) != int(size) || !strings.HasSuffix(names[size-1], next)) {
						t.Fatalf("%s with %s: the page %q between the tokens %q and %q reveals other names", what, c.scopes, names, token, next)
					}
					got, token = append(got, names...), next
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s with %s, prefix %q, pages of %d = %q, want %q", what, c.scopes, prefix, size, got, want)
				}
			}
		}
		for _, prefix := range []string{"", "a", "a/b", "a/b/", "a/b/c", "c"} {
			check("statistics", c.streams, prefix, func(token string, size uint32) (names []string, _ string, _ error) {
				r, err := stats.ListStreamStats(t.Context(), &varvev1.ListStreamStatsRequest{Prefix: prefix, PageToken: token, PageSize: size})
				for _, stream := range r.GetStreams() {
					names = append(names, stream.GetStream().GetName())
				}
				return names, r.GetNextPageToken(), err
			})
			check("streams", c.streams, "a/"+strings.TrimPrefix(prefix, "a/"), func(token string, size uint32) (names []string, _ string, _ error) {
				r, err := catalog.ListStreams(t.Context(), &varvev1.ListStreamsRequest{Namespace: "a", Prefix: strings.TrimPrefix(prefix, "a/"), PageToken: token, PageSize: size})
				for _, stream := range r.GetStreams() {
					names = append(names, stream.GetName())
				}
				return names, r.GetNextPageToken(), err
			})
			check("namespaces", c.namespaces, prefix, func(token string, size uint32) (names []string, _ string, _ error) {
				r, err := catalog.ListNamespaces(t.Context(), &varvev1.ListNamespacesRequest{Prefix: prefix, PageToken: token, PageSize: size})
				for _, namespace := range r.GetNamespaces() {
					names = append(names, namespace.GetName())
				}
				return names, r.GetNextPageToken(), err
			})
		}
	}
}

func TestBrokerAddressesNeedAToken(t *testing.T) {
	t.Parallel()
	admin := hold(t)
	s := startWithTokens(t, "--admin-listen", admin)
	get := func(url, token string, header ...string) *http.Response {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+url, nil)
		noErrors(t, err)
		r.Header.Set(link.VersionHeader, "none")
		for pair := range slices.Chunk(header, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		response, err := withToken{next: &http.Transport{DisableKeepAlives: true}, token: token}.Do(r)
		noErrors(t, err)
		noErrors(t, response.Body.Close())
		return response
	}
	for _, c := range []struct {
		response *http.Response
		status   int
		listed   bool
	}{
		{get(s.address+link.BrokersPath, s.root), http.StatusNoContent, true},
		{get(s.address+link.BrokersPath, ""), http.StatusNoContent, false},
		{get(s.address+link.BrokersPath, "wrong"), http.StatusUnauthorized, false},
		{get(s.address+"/healthz", ""), http.StatusOK, false},
		{get(s.address+"/metrics", "of-another-cluster", link.ClusterHeader, "another"), http.StatusMisdirectedRequest, false},
		{get(admin+"/metrics", ""), http.StatusOK, false},
	} {
		if listed := c.response.Header.Get(link.BrokersHeader) != ""; c.response.StatusCode != c.status || listed != c.listed {
			t.Errorf("%s: status %d, brokers listed %t, want %d, %t", c.response.Request.URL, c.response.StatusCode, listed, c.status, c.listed)
		}
	}
}
