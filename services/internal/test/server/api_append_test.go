package server_test

import (
	"context"
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// fakePeers answers forwarded appends with err and records them.
type fakePeers struct {
	facade.Peers
	hops     []api.Hop
	requests []recordapi.AppendRequest
	err      error
}

type fakeForwarder struct {
	facade.Forwarder
	peers *fakePeers
}

func (p *fakePeers) Forwarder(hop api.Hop) facade.Forwarder {
	p.hops = append(p.hops, hop)
	return fakeForwarder{peers: p}
}

func (f fakeForwarder) Append(_ context.Context, r recordapi.AppendRequest) (recordapi.AppendResult, error) {
	f.peers.requests = append(f.peers.requests, r)
	return recordapi.AppendResult{Tail: 42}, f.peers.err
}

func TestAppendIsForwardedToTheLeader(t *testing.T) {
	peers := new(fakePeers)
	o := nodetest.Options{Brokers: 3, Tokens: true, Tune: func(n *nodetest.Node, o *node.Options) {
		if n.ID == "c" {
			o.TuneAPI = func(o *node.APIOptions) { peers.Peers, o.Peers = o.Peers, peers }
		}
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		id, leader := c.Create("a/b", 1)[0], c.Nodes[0]
		c.Append(id, "one")
		c.Lead(leader, id)
		c.Settle()
		s, caller := c.Node("c").API, api.Caller{Principal: access.Bearer(c.RootToken)}
		send := func(by api.Caller) (recordapi.AppendResult, error) {
			return s.Records.Append(t.Context(), by, recordapi.AppendRequest{Stream: api.StreamRef{Name: "a/b"}, Records: []batch.Record{{Time: recordapi.NoCreateTime}}})
		}

		if got, err := send(caller); err != nil || got.Tail != 42 {
			t.Fatalf("append = %+v, %v; want the leader's result", got, err)
		}
		if want := (api.Hop{Broker: leader.ID, Address: leader.Address, Cluster: s.ClusterName(), Principal: caller.Principal}); peers.hops[0] != want {
			t.Errorf("hop = %+v, want %+v", peers.hops[0], want)
		}
		if r := peers.requests[0]; r.Batch == nil || r.Records != nil || r.Shard == nil || r.Stream.Incarnation == nil || *r.Stream.Incarnation != id.Incarnation {
			t.Errorf("forwarded %+v, want a batch, a shard and the incarnation for which it was chosen", r)
		}

		peers.err = &api.Failure{Class: api.ClassFenceToken}
		if _, err := send(caller); !errors.Is(err, peers.err) {
			t.Errorf("append = %v, want the leader's error", err)
		}
		peers.err = api.ErrNotDelivered
		if _, err := send(caller); err == nil || api.Classify(err).Class != api.ClassNotLeader || api.Classify(err).MayHaveApplied {
			t.Errorf("undelivered append = %v, want a redirect that was not applied", err)
		}
		peers.hops = nil
		if _, err := send(caller.WithoutForwarding()); err == nil || api.Classify(err).Class != api.ClassNotLeader || len(peers.hops) > 0 {
			t.Errorf("append without forwarding = %v after %d hops, want a redirect and no hop", err, len(peers.hops))
		}
	})
}

// recorder is a sink that notes each answer's first offset, or -1 for an error.
type recorder struct {
	offsets []int
	ended   chan error
}

func (r *recorder) End(reason error) { r.ended <- reason }

func (r *recorder) Answer(result recordapi.AppendResult, err error) {
	if err != nil {
		r.offsets = append(r.offsets, -1)
		return
	}
	r.offsets = append(r.offsets, int(result.First))
}

// heldBacklog keeps the backlog's goroutine from starting until the test runs it.
type heldBacklog struct {
	held int
	run  func()
}

func (b *heldBacklog) Hold(context.Context, []byte) error { b.held++; return nil }
func (b *heldBacklog) Release([]byte)                     { b.held-- }
func (b *heldBacklog) Go(f func())                        { b.run = f }

func TestSessionAnswersInOrderAndLimitsBatchesInFlight(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("a/b", 1)
		sink, backlog := &recorder{ended: make(chan error, 1)}, new(heldBacklog)
		request := recordapi.AppendSessionRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "a/b"}}}
		session, err := c.Any().API.Records.OpenAppendSession(t.Context(), api.Caller{}, request, sink)
		if err != nil {
			t.Fatal(err)
		}
		var codec batch.Codec
		encode := func(c batch.Compression) []byte {
			data, err := codec.Encode([]batch.Record{{Value: make([]byte, 1000)}}, c, batch.NoProducer())
			if err != nil {
				t.Fatal(err)
			}
			return data
		}
		// The compressed batch goes to the backlog, so all later ones must wait behind it.
		batches := [][]byte{encode(batch.Zstd), []byte("not a batch")}
		for len(batches) < recordapi.MaxInFlight {
			batches = append(batches, encode(batch.None))
		}
		for i, data := range batches {
			if err := session.Enqueue(t.Context(), data, backlog); err != nil {
				t.Fatalf("batch %d: %v", i, err)
			}
		}
		if err := session.Enqueue(t.Context(), encode(batch.None), backlog); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("a batch beyond the limit: %v, want it refused as invalid", err)
		}
		session.Stop(api.ErrStopping)
		if len(sink.ended) > 0 {
			t.Fatal("the session ended before its batches were answered")
		}
		backlog.run()
		if reason := <-sink.ended; !errors.Is(reason, api.ErrStopping) || len(sink.offsets) != recordapi.MaxInFlight || backlog.held != 0 {
			t.Fatalf("ended with %v, %d answers and %d batches held; want the stop's reason, %d and 0", reason, len(sink.offsets), backlog.held, recordapi.MaxInFlight)
		}
		for i, got := range sink.offsets {
			want := max(i-1, 0)
			if i == 1 {
				want = -1
			}
			if got != want {
				t.Errorf("answer %d has offset %d, want %d", i, got, want)
			}
		}
		if err := session.Submit(t.Context(), encode(batch.None), nil); err == nil {
			t.Error("a stopped session accepted a batch")
		}
	})
}
