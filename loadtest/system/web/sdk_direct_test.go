//go:build web && system

package web

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os/exec"
	"path"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// A relayFront leads to a broker that does not lead shard 0, and can change where that one says the leader is.
type relayFront struct {
	leader  *broker
	address atomic.Value // If it is set, it replaces the leader's address. With "", no leader is named, as by an older server.
	records atomic.Int64 // Those of shard 0 that have passed.
}

func (f *relayFront) rewrite(r *http.Response) error {
	if path.Base(r.Request.URL.Path) != "Fetch" || r.StatusCode != http.StatusOK {
		return nil
	}
	var m varvev1.FetchResponse
	body, err := io.ReadAll(r.Body)
	if err := errors.Join(err, r.Body.Close(), proto.Unmarshal(body, &m)); err != nil {
		return err
	}
	for _, page := range m.GetPages() {
		if page.GetShard() == 0 {
			f.records.Add(int64(len(page.GetRecords())))
		}
	}
	if address, ok := f.address.Load().(string); ok {
		m.Relayed = slices.DeleteFunc(m.Relayed, func(r *varvev1.RelayedShards) bool { return address == "" || r.GetBroker() != f.leader.Name })
		for _, relayed := range m.Relayed {
			relayed.Address = address
		}
	}
	body, err = proto.Marshal(&m)
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.Header.Del("Content-Length")
	return err
}

func (s *scene) proxyTo(b *broker, modify func(*http.Response) error) http.Handler {
	return &httputil.ReverseProxy{
		Transport:      &http.Transport{TLSClientConfig: s.cluster.tls.Clone()},
		Rewrite:        func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", b.process.Options.Address },
		ModifyResponse: modify,
		ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
}

// useRelayFront creates the stream. It is not archived, because any broker serves archived records.
func (s *scene) useRelayFront(shards int) *relayFront {
	settings := &sdk.StreamSettings{SegmentAge: durationpb.New(time.Hour)}
	s.ok(s.admin.CreateStream(s.Context(), s.stream, sdk.CreateOptions{Shards: uint32(shards), Settings: settings}))
	s.ok(s.admin.Seek(s.Context(), sdk.Shard{Stream: s.stream}, sdk.FromLast(1))) // It waits for a leader.
	shard, err := s.admin.DescribeShard(s.Context(), sdk.Shard{Stream: s.stream})
	check(s, err)
	brokers := s.cluster.brokers
	i := slices.IndexFunc(brokers, func(b *broker) bool { return b.Name == shard.GetLeader().GetBroker() })
	f := &relayFront{leader: brokers[i]}
	s.servers = s.serveTLS(s.proxyTo(brokers[(i+1)%len(brokers)], f.rewrite))
	return f
}

// directReads checks that a read goes to the leader if that answers at its address, and that it is complete in any case.
func directReads(s *scene, shards int) {
	language := path.Base(s.Name())
	if language == "Go" {
		s.Skip("the Go SDK finds leaders in another way, which its own tests cover")
	}
	front, count := s.useRelayFront(shards), 1200*shards
	d := s.driver()
	d.do(step{Op: "produce", Number: count})
	bypasses := func() bool {
		front.records.Store(0)
		lines := withoutCursor(d.do(step{Op: "read"}))
		s.checkProduced(lines, count, shards)
		return int(front.records.Load()) < len(slices.DeleteFunc(lines, func(line string) bool { return line[0] != '0' }))
	}
	s.await("a read goes to the leader", bypasses) // On a busy machine, a probe may take too long for the first.

	var requests, tokens atomic.Int64
	counted := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			tokens.Add(int64(len(r.Header.Values("Authorization"))))
			next.ServeHTTP(w, r)
		})
	}
	withOther := func(header string) string {
		return s.serveTLS(counted(s.proxyTo(front.leader, func(r *http.Response) error {
			r.Header.Set(header, "other")
			return nil
		})))
	}
	plaintext := httptest.NewServer(counted(s.proxyTo(front.leader, nil)))
	defer plaintext.Close()
	for name, address := range map[string]string{
		"an older server": "",
		"a closed port":   freeAddress(s),
		"a malformed URL": "127.0.0.1:port",
		"silence":         s.serveTLS(counted(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))),
		"a redirect":      s.serveTLS(counted(http.RedirectHandler(front.leader.URL+link.BrokersPath, http.StatusTemporaryRedirect))),
		"another cluster": withOther(link.ClusterHeader),
		"another broker":  withOther(link.BrokerHeader),
		"no TLS":          plaintext.URL,
	} {
		front.address.Store(address)
		if direct := bypasses(); direct || tokens.Load() > 0 {
			s.Fatalf("with %s: read directly: %t, tokens sent there: %d, want neither", name, direct, tokens.Load())
		}
	}

	front.address.Store(s.serveTLS(counted(s.proxyTo(front.leader, func(r *http.Response) error {
		if r.Request.Method == http.MethodPost {
			r.Header.Set("Content-Length", "100000000") // The connection ends within the response.
		}
		return nil
	}))))
	s.await("a read continues after its leader has failed", func() bool { return !bypasses() && tokens.Load() > 0 })

	if language == "TypeScript" {
		withNode := s.command
		s.command = func(t testing.TB) *exec.Cmd {
			command := withNode(t)
			command.Env = append(command.Env, "NODE_OPTIONS=--import=data:text/javascript,delete(process.getBuiltinModule)")
			return command
		}
		d = s.driver()
		before := requests.Load()
		if bypasses() || requests.Load() > before {
			s.Error("a client that has only fetch, as in a browser, tried an address that it was not given")
		}
	}
}

// leaderURLs checks which advertised addresses a client accepts. It sends nothing.
func (s installedSDKs) leaderURLs(t *testing.T) {
	const cases = `[
		["b:1", "http://a:1", "http://b:1"], ["http://b:1", "https://a:1", "https://b:1"],
		["b:1", "http://localhost:1", ""], ["127.0.0.1.invalid:1", "http://[::1]:1", ""],
		["127.0.0.2:1", "http://127.0.0.1:1", "http://127.0.0.2:1"], ["https://b:1", "http://localhost:1", "https://b:1"]]`
	run(t, s.python(t, "-c", `from varve._leader import broker_url
for address, server, want in `+cases+`:
	assert (broker_url(address, [server]) or "") == want, (address, server, want)`))
	run(t, s.javascript(t, "--input-type=module", "-e", `import assert from "node:assert";
		const { brokerUrl } = await import(new URL("leader.js", import.meta.resolve("varve")));
		for (const [address, server, want] of `+cases+`) assert.equal(brokerUrl(address, [server]) ?? "", want);`))
}
