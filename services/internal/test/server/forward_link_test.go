package server_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	varveconnect "github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs/certstest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const forwardedStream = "default/forwarded"

// forwarding is a cluster with one shard, whose follower has open links to the leader.
type forwarding struct {
	*nodetest.Cluster
	id               meta.ShardID
	leader, follower *nodetest.Node

	connectCalls atomic.Int64 // The calls of StreamService that were forwarded over Connect.
	linksOpen    atomic.Int64
	withoutLinks atomic.Bool // The brokers refuse new links, as those of release 0.5.0 do.

	mu    sync.Mutex
	links []context.CancelFunc
}

func runForwarding(t *testing.T, o nodetest.Options, test func(*testing.T, *forwarding)) {
	f := new(forwarding)
	o.Brokers = 3
	nodetest.Run(t, o.With(f.observe), func(t *testing.T, c *nodetest.Cluster) {
		f.begin(c)
		test(t, f)
	})
}

func (f *forwarding) observe(_ *nodetest.Node, o *node.Options) {
	o.WrapHandler = func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Varve-Forwarded") != "" && strings.HasPrefix(r.URL.Path, "/varve.v1.StreamService/") {
				f.connectCalls.Add(1)
			}
			if r.URL.Path != peer.CallPath {
				next.ServeHTTP(w, r)
				return
			}
			if f.withoutLinks.Load() {
				http.NotFound(w, r)
				return
			}
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			f.linksOpen.Add(1)
			defer f.linksOpen.Add(-1)
			f.mu.Lock()
			f.links = append(f.links, cancel)
			f.mu.Unlock()
			next.ServeHTTP(w, r.WithContext(ctx))
		})
	}
}

func (f *forwarding) begin(c *nodetest.Cluster) {
	f.Cluster = c
	f.id = c.Create(forwardedStream, 1)[0]
	c.Append(f.id, "first")
	f.leader = c.Leader(f.id)
	f.follower = f.leader.Others()[0]
	f.openLinks()
}

// openLinks makes calls until they go over the links, and then resets the count of Connect calls.
func (f *forwarding) openLinks() {
	f.Eventually("the follower forwards over its links", func() bool {
		f.connectCalls.Store(0)
		_, tailErr := f.follower.Client.Streams.CheckTail(f.Context(), &varvev1.CheckTailRequest{Stream: forwardedStream})
		_, readErr := f.follower.Client.Streams.Read(f.Context(), &varvev1.ReadRequest{Stream: forwardedStream})
		return tailErr == nil && readErr == nil && f.connectCalls.Load() == 0
	})
}

func (f *forwarding) breakLinks() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, cancel := range f.links {
		cancel()
	}
}

func (f *forwarding) wantConnectCalls(want int64) {
	f.T.Helper()
	if got := f.connectCalls.Load(); got != want {
		f.T.Errorf("calls forwarded over Connect = %d, want %d", got, want)
	}
}

func (f *forwarding) wantValues(want ...string) {
	f.T.Helper()
	if got := f.Read(f.id, 0); !slices.Equal(got, want) {
		f.T.Errorf("values of the stream = %.20q, want %.20q", got, want)
	}
}

// append appends through the follower.
func (f *forwarding) append(ctx context.Context, value string) error {
	_, err := f.follower.Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: forwardedStream, Records: []*varvev1.Record{{Value: []byte(value)}}})
	return err
}

// forwarder returns what a broker uses to forward a client's calls to the leader, with both links open. Its calls
// skip the checks of the first broker, so they show what the leader checks.
func (f *forwarding) forwarder(token string) recordapi.Forwarder {
	dialer := peer.NewDialer(peer.DialOptions{DialContext: f.Dial, Credential: f.follower.Node.Authority.Broker().Token})
	f.T.Cleanup(dialer.Close)
	hop := api.Hop{Broker: f.leader.ID, Address: f.leader.Address, Cluster: f.leader.Broker.ClusterName(), Principal: access.Bearer(token)}
	for _, bulk := range []bool{false, true} {
		dialer.CallLink(peer.CallTarget{Cluster: hop.Cluster, Broker: hop.Broker, Address: hop.Address, Bulk: bulk})
	}
	synctest.Wait()
	return varveconnect.NewPeers(dialer).Forwarder(hop)
}

func forwardedShard() api.ShardRef {
	return api.ShardRef{Stream: api.StreamRef{Name: forwardedStream}}
}

// inBackground begins a call, and returns when it waits.
func inBackground(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	synctest.Wait()
	return done
}

func TestForwardedCallsHaveTheSameResultsOverALinkAndOverConnect(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		streams := f.follower.Client.Streams
		results := func() []proto.Message {
			tail, err := streams.CheckTail(f.Context(), &varvev1.CheckTailRequest{Stream: forwardedStream})
			f.Must(err)
			page, err := streams.Read(f.Context(), &varvev1.ReadRequest{Stream: forwardedStream, Start: &varvev1.ReadRequest_FromStart{FromStart: true}})
			f.Must(err)
			_, refusal := streams.Append(f.Context(), &varvev1.AppendRequest{Stream: forwardedStream, Records: []*varvev1.Record{{}}, ExpectedOffset: new(uint64(9))})
			if connect.CodeOf(refusal) != connect.CodeFailedPrecondition || nodetest.Detail(refusal).GetConditionFailed().GetActual() != 2 {
				t.Errorf("error of an append at a wrong offset = %v, want a failed condition with the actual offset 2", refusal)
			}
			return []proto.Message{tail, page, nodetest.Detail(refusal)}
		}
		f.Must(f.append(f.Context(), "second"))
		overLink := results()
		f.wantConnectCalls(0)

		f.withoutLinks.Store(true)
		f.breakLinks()
		synctest.Wait()
		for i, want := range results() {
			if !proto.Equal(overLink[i], want) {
				t.Errorf("result over the link = %v, want %v as over Connect", overLink[i], want)
			}
		}
		f.Must(f.append(f.Context(), "third"))
		if f.connectCalls.Load() == 0 {
			t.Error("no call went over Connect although the leader has no links")
		}
		f.wantValues("first", "second", "third")

		f.withoutLinks.Store(false)
		f.openLinks()
	})
}

func TestAnAppendOnALinkThatBreaksHasAnUnknownOutcomeAndIsNotRepeated(t *testing.T) {
	faults := map[string]func(*forwarding) (heal func()){
		"closed": func(f *forwarding) func() { f.breakLinks(); return func() {} },
		"silent": func(f *forwarding) func() { return f.Cut(f.leader, f.follower) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
				f.Delay(0, 10*time.Millisecond)
				unary := inBackground(func() error { return f.append(f.Context(), "unary") })
				status := 0
				plain := inBackground(func() error { // This protocol repeats an append that was certainly not stored.
					header := http.Header{"Content-Type": {"text/plain"}}
					response, _, err := f.follower.Client.Do(f.Context(), http.MethodPost, "/v1/stream/forwarded", header, []byte("plain"))
					if err == nil {
						status = response.StatusCode
					}
					return err
				})
				heal := fault(f)
				err := <-unary
				if d := nodetest.Detail(err); connect.CodeOf(err) != connect.CodeUnavailable || d.GetApplied() != varvev1.Applied_APPLIED_UNKNOWN {
					t.Errorf("error = %v (%v), want unavailable with an unknown outcome", err, d)
				}
				f.Must(<-plain)
				if status < http.StatusInternalServerError {
					t.Errorf("status of POST = %d, want an error of the server", status)
				}
				f.wantConnectCalls(0)
				heal()
				f.Settle()
				f.wantValues("first", "unary", "plain")
			})
		})
	}
}

func TestForwardedAppendsFollowALeaderThatMoves(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		oldLeader := f.forwarder("")
		third := f.leader.Others()[1]
		f.Lead(third, f.id)
		request := recordapi.AppendRequest{Stream: forwardedShard().Stream, Shard: new(uint32(0)), Batch: batchOfValue(t, "refused")}
		_, err := oldLeader.Append(f.Context(), request)
		failure := api.Classify(err)
		if to, ok := failure.Details.(*meta.NotLeader); !ok || to.Leader != third.ID || failure.MayHaveApplied {
			t.Errorf("failure at the old leader = %+v, want that %s leads and nothing was stored", failure, third.ID)
		}
		f.wantConnectCalls(0)

		f.openLinks()
		f.Must(f.append(f.Context(), "second"))
		f.wantConnectCalls(0)
		f.wantValues("first", "second")
	})
}

func TestAFollowerForwardsAppendsWithoutReadingTheCatalog(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		f.Must(f.append(f.Context(), "second"))
		defer f.follower.CutCatalog()()
		time.Sleep(500 * time.Millisecond) // The follower no longer trusts the leader that it has read there.
		f.Must(f.append(f.Context(), "third"))
	})
}

func TestAFollowerThatHasMissedAChangeOfLeaderFindsTheNewOne(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		third := f.leader.Others()[1]
		healCatalog, heal := f.follower.CutCatalog(), f.Cut(third, f.follower)
		f.Lead(third, f.id)
		time.Sleep(300 * time.Millisecond) // The follower no longer trusts the leader that it has read in the catalog.
		if followed, _ := f.follower.Broker.FollowedLeader(f.id); followed != f.leader.ID {
			t.Fatalf("the follower follows %q, want the old leader %s", followed, f.leader.ID)
		}
		appended := inBackground(func() error { return f.append(f.Context(), "second") })
		healCatalog()
		heal()
		f.Must(<-appended)
		f.wantValues("first", "second")
	})
}

func TestAFollowerThatHasMissedADeleteChoosesTheShardOfAKeyAgain(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "", 2*time.Second)}, func(t *testing.T, c *nodetest.Cluster) {
		leader, late := c.Node("a"), c.Node("c")
		appendKey := func(key string) uint32 {
			records := []*varvev1.Record{{Key: []byte(key), Value: []byte("v")}}
			response, err := late.Client.Streams.Append(c.Context(), &varvev1.AppendRequest{Stream: forwardedStream, Records: records})
			c.Must(err)
			return response.GetShard()
		}
		old := c.Create(forwardedStream, 2)
		c.Append(old[1], "places the shard")
		c.Lead(leader, old[1])
		c.Advance(10 * time.Second)
		key := "k"
		for appendKey(key) != 1 {
			key += "k"
		}
		leader.Delete(old[0]) // These two do not tell the other brokers.
		leader.Create(forwardedStream)
		if got := appendKey(key); got != 0 {
			t.Errorf("the record is in shard %d, want the only shard of the new stream", got)
		}
	})
}

func TestAStoppingLeaderAnswersTheCallsOnItsLinksAndClosesThem(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		f.Delay(0, 10*time.Millisecond)
		appended := inBackground(func() error { return f.append(f.Context(), "second") })
		f.leader.Edge.Drain()
		if err := <-appended; err != nil {
			t.Errorf("the append in progress failed: %v", err)
		}
		f.wantConnectCalls(0)
		synctest.Wait()
		if open := f.linksOpen.Load(); open != 0 {
			t.Errorf("%d links are open, want none", open)
		}
		if err := f.append(f.Context(), "late"); nodetest.Detail(err).GetApplied() != varvev1.Applied_APPLIED_NO {
			t.Errorf("error of a later append = %v, want that it was not stored", err)
		}
	})
}

func TestAWaitingCallDelaysNoOtherAndEndsAtTheLeaderWithItsCaller(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		const series = `varve_rpc_seconds_count{procedure="/varve.v1.StreamService/Read"}`
		leader := f.forwarder("")
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		waiting := inBackground(func() error {
			_, err := leader.Read(ctx, recordapi.ReadRequest{ShardRef: forwardedShard(), Wait: time.Minute})
			return err
		})
		_, err := leader.Read(f.Context(), recordapi.ReadRequest{ShardRef: forwardedShard()})
		f.Must(err)
		before := f.leader.Scrape()[series]

		cancel()
		if got := api.Classify(<-waiting).Class; got != api.ClassCanceled {
			t.Errorf("class of the canceled call = %d, want %d", got, api.ClassCanceled)
		}
		synctest.Wait()
		if got := f.leader.Scrape()[series] - before; got != 1 {
			t.Errorf("the cancellation ended %v reads at the leader, want 1", got)
		}
		f.wantConnectCalls(0)
	})
}

func TestTheLeaderAppliesQuotasWithTheDeadlineOfAForwardedCall(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		_, err := f.leader.SDK().SetQuota(f.Context(), meta.DefaultNamespace, &sdk.Quota{RequestsPerSecond: new(uint64(1))})
		f.Must(err)
		f.Settle()
		leader := f.forwarder("")
		// Without the deadline, the leader would wait for the quota, and the call would time out.
		ctx, cancel := context.WithTimeout(f.Context(), 100*time.Millisecond)
		defer cancel()
		for i := 0; i < 100 && err == nil; i++ {
			_, err = leader.Append(ctx, recordapi.AppendRequest{Stream: forwardedShard().Stream, Shard: new(uint32(0)), Batch: batchOfValue(t, "v")})
		}
		if failure := api.Classify(err); failure.Class != api.ClassThrottled || failure.RetryAfter == 0 {
			t.Errorf("failure = %+v, want throttled with a time to wait", failure)
		}
		f.wantConnectCalls(0)
	})
}

func TestTheLeaderChecksTheTokenOfEachCallOnALink(t *testing.T) {
	runForwarding(t, nodetest.Options{Tokens: true}, func(t *testing.T, f *forwarding) {
		admin := f.leader.SDK()
		reader, err := admin.CreateToken(f.Context(), "reader", []string{"read:" + forwardedStream}, 0)
		f.Must(err)
		request := recordapi.AppendRequest{Stream: forwardedShard().Stream, Shard: new(uint32(0)), Batch: batchOfValue(t, "refused")}
		for _, c := range []struct {
			name, token string
			want        api.Class
		}{
			{"no token", "", api.ClassUnauthenticated},
			{"an unknown token", access.NewSecret(), api.ClassUnauthenticated},
			{"a token that only reads", reader.GetSecret(), api.ClassDenied},
		} {
			_, err := f.forwarder(c.token).Append(f.Context(), request)
			if failure := api.Classify(err); failure.Class != c.want || failure.MayHaveApplied {
				t.Errorf("failure of an append with %s = %+v, want class %d and that nothing was stored", c.name, failure, c.want)
			}
		}

		leader := f.forwarder(reader.GetSecret())
		waiting := inBackground(func() error {
			_, err := leader.Read(f.Context(), recordapi.ReadRequest{ShardRef: forwardedShard(), Wait: time.Minute})
			return err
		})
		_, err = admin.RevokeToken(f.Context(), reader.GetToken().GetId())
		f.Must(err)
		if err := <-waiting; err == nil || api.Classify(err).Class != api.ClassUnauthenticated {
			t.Errorf("error of a waiting read after the revocation = %v, want unauthenticated", err)
		}
		f.wantConnectCalls(0)
		f.wantValues("first")
	})
}

func TestALargeAppendAvoidsTheLinkAndALargePageIsCharged(t *testing.T) {
	runForwarding(t, nodetest.Options{Flags: leastMemory.Flags}, func(t *testing.T, f *forwarding) {
		large := strings.Repeat("0123456789", 70_000) // Its page has several parts.
		const fallbacks = "varve_forward_fallbacks_total"
		before := f.follower.Scrape()[fallbacks]
		f.Must(f.append(f.Context(), large))
		f.wantConnectCalls(1)
		if got := f.follower.Scrape()[fallbacks] - before; got != 1 {
			t.Errorf("%s rose by %v, want 1", fallbacks, got)
		}

		leader := f.forwarder("")
		read := func() (*recordapi.Page, error) {
			ctx, response := f.follower.API.BeginResponse(f.Context())
			defer response.Release()
			return leader.Read(ctx, recordapi.ReadRequest{ShardRef: forwardedShard(), Start: recordapi.Start{Origin: recordapi.FromOffset, Offset: 1}})
		}
		page, err := read()
		f.Must(err)
		if len(page.Records) != 1 || !bytes.Equal(page.Records[0].Value, []byte(large)) {
			t.Errorf("the page has %d records, want one with the large value", len(page.Records))
		}
		for _, n := range []*nodetest.Node{f.follower, f.leader} {
			free := fillResponses(n)
			if _, err := read(); err == nil || api.Classify(err).Class != api.ClassThrottled {
				t.Errorf("error while broker %s has no memory = %v, want throttled", n.ID, err)
			}
			free()
			synctest.Wait()
			if held := heldByResponses(n); held != 0 {
				t.Errorf("the responses of broker %s hold %d bytes, want 0", n.ID, held)
			}
		}
		f.wantConnectCalls(1)
	})
}

func TestALeaderWithoutMemoryForRequestsLeavesACallToConnect(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		pool, limit := f.leader.Edge.Memory(), f.leader.Node.Memory.Account(memory.Requests).Max()
		var all budget.Share
		synctest.Wait() // Earlier calls give their memory back.
		if !pool.TryGrow(&all, limit, limit) {
			t.Fatalf("the pool holds %d bytes, want 0", pool.Load())
		}
		appended := inBackground(func() error { return f.append(f.Context(), "second") })
		f.wantConnectCalls(1)
		pool.Release(&all)
		f.Must(<-appended)
		f.wantValues("first", "second")
	})
}

func TestBrokersWithCertificatesForwardOverALink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, f := certstest.NewCA(t, "brokers"), new(forwarding)
		dir := certstest.BrokerDir(ca.IssueBroker(net.IPv4(127, 0, 1, 1), net.IPv4(127, 0, 1, 2)), ca)
		c := nodetest.Start(t, nodetest.Options{Brokers: 2, Tokens: true, Flags: []string{"--certs-dir=" + dir}, Tune: f.observe})
		roots := x509.NewCertPool()
		roots.AddCert(ca.Leaf)
		for _, n := range c.Nodes {
			host, _, err := net.SplitHostPort(n.Address)
			c.Must(err)
			config := &tls.Config{RootCAs: roots, ServerName: host, NextProtos: []string{"h2"}}
			n.Client = nodetest.NewClient(func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := c.Dial(ctx, network, address)
				return struct{ net.Conn }{tls.Client(conn, config)}, err // The client takes it for plaintext.
			}, n.Address, c.RootToken)
		}
		f.begin(c)
		f.Must(f.append(f.Context(), "second"))
		f.wantConnectCalls(0)
	})
}

func TestAnIdleLinkIsClosed(t *testing.T) {
	runForwarding(t, nodetest.Options{}, func(t *testing.T, f *forwarding) {
		f.Within(3*time.Minute, "the links are closed", func() bool { return f.linksOpen.Load() == 0 })
		f.openLinks()
	})
}

func TestATraceContinuesOverALink(t *testing.T) {
	clearTraceVariables(t)
	const parent = "1111111111111111"
	spans, f := &traceCollector{}, new(forwarding)
	// The exporter needs a real socket, so the cluster runs in real time.
	f.begin(nodetest.Start(t, nodetest.Options{Brokers: 2, Flags: []string{"--otlp-endpoint=" + spans.serveHTTP(t)}, Tune: f.observe}))
	ctx, call := connect.NewClientContext(f.Context())
	call.RequestHeader().Set("Traceparent", "00-0af7651916cd43dd8448eb211c80319c-"+parent+"-01")
	f.Must(f.append(ctx, "second"))
	f.wantConnectCalls(0)
	for _, n := range f.Nodes { // A server sends its last spans when it stops.
		f.Must(n.Stop())
	}
	byParent, _ := spans.spans()
	atLeader := byParent[hex.EncodeToString(byParent[parent].GetSpanId())]
	if atLeader.GetName() != "varve.v1.StreamService/Append" || !strings.Contains(atLeader.String(), forwardedStream) {
		t.Errorf("span below the follower's = %v, want the leader's append with its stream", atLeader)
	}
}

func batchOfValue(t *testing.T, value string) []byte {
	return nodetest.Encode(t, batch.None, batch.Record{Value: []byte(value), Time: time.Now().UnixMilli()})
}
