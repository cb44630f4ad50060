package edge_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/servicetest"
)

// cluster is three nodes with their edges, on a network in memory where each is reached by
// its name.
type cluster struct {
	*servicetest.Cluster
	t     *testing.T
	ports map[string]*loopback.Network
	edges map[*servicetest.Node]*front
}

// front is a node's edge while it runs.
type front struct {
	api    *api.Service
	edge   *edge.Server
	server *edge.HTTPServer
	served chan struct{}
}

func startCluster(t *testing.T, each ...func(int, *servicetest.Options)) *cluster {
	t.Helper()
	c := &cluster{Cluster: servicetest.StartCluster(t, 3, servicetest.Options{}, each...), t: t, ports: map[string]*loopback.Network{}, edges: map[*servicetest.Node]*front{}}
	for _, n := range c.Nodes {
		c.ports[string(n.ID)] = &loopback.Network{}
	}
	for _, n := range c.Nodes {
		c.open(n)
	}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			c.hangUp(n)
		}
	})
	time.Sleep(2 * time.Second)
	return c
}

// connect finds a node by its name.
func (c *cluster) connect(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return c.ports[host].Dial(ctx, network, address)
}

// http is a client that finds nodes by their names.
func (c *cluster) http() *http.Client {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	client := &http.Client{Transport: &http.Transport{Protocols: p, DisableCompression: true, DialContext: c.connect}}
	c.t.Cleanup(client.CloseIdleConnections)
	return client
}

func (c *cluster) dial(servers string) *sdk.Client {
	c.t.Helper()
	return c.dialWith(servers, sdk.Options{DialContext: c.connect})
}

func (c *cluster) dialWith(servers string, o sdk.Options) *sdk.Client {
	c.t.Helper()
	client, err := sdk.Dial(servers, o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *cluster) open(n *servicetest.Node) {
	logger := slog.New(slog.DiscardHandler)
	f := &front{served: make(chan struct{})}
	f.api, f.edge = newServer(n, api.Options{}, edge.Options{Peers: edge.NewPeers(peer.NewDialer(peer.DialOptions{DialContext: c.connect}))})
	f.server = edge.HTTP(f.edge.Handler(), logger)
	l := c.ports[string(n.ID)].Listen()
	go func() {
		defer close(f.served)
		var groups sync.WaitGroup
		groups.Go(func() { _ = f.api.RunGroups(f.api.Draining()) })
		_ = f.server.Serve(l)
		groups.Wait()
	}()
	c.edges[n] = f
}

func (c *cluster) hangUp(n *servicetest.Node) {
	f := c.edges[n]
	if f == nil {
		return
	}
	delete(c.edges, n)
	f.edge.Drain()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = f.server.Shutdown(ctx)
	_ = f.server.Close()
	<-f.served
}

// restart stops a node as a server does that is told to, and starts it again.
func (c *cluster) restart(n *servicetest.Node, rests time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	n.Broker.HandOver(ctx)
	cancel()
	c.hangUp(n)
	if err := n.Stop(); err != nil {
		c.t.Fatal(err)
	}
	time.Sleep(rests)
	n.Restart(nil)
	c.open(n)
}

// Each broker in turn is stopped and started again, while clients of all kinds go on: none
// of them sees an error, nor waits for long.
//
// Rows: C7, C2, B162
func TestC7_PlannedRestartsUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		client := c.dial("a,b,c")
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for i := range 4 {
			c.Nodes[0].Create(fmt.Sprint("logs/", i))
		}
		var (
			clients sync.WaitGroup
			over    atomic.Bool
			longest atomic.Int64
			written [4]atomic.Int64
		)
		timed := func(what string, f func() error) {
			began := time.Now()
			if err := f(); err != nil {
				t.Errorf("%s: %v", what, err)
			}
			if took := int64(time.Since(began)); took > longest.Load() {
				longest.Store(took)
			}
			time.Sleep(100 * time.Millisecond)
		}
		unlinked := c.dialWith("a,b,c", sdk.Options{HTTPClient: c.http()})
		for i, client := range []*sdk.Client{client, client, unlinked} { // producers
			clients.Go(func() {
				p := client.Producer(fmt.Sprint("logs/", i))
				for ; !over.Load(); written[i].Add(1) {
					timed("a producer", func() error {
						_, err := p.Append(ctx, sdk.Record{Value: []byte(fmt.Sprint(written[i].Load()))})
						return err
					})
				}
				if err := p.Close(ctx); err != nil {
					t.Errorf("closing a producer: %v", err)
				}
			})
		}
		clients.Go(func() { // single calls
			for ; !over.Load(); written[3].Add(1) {
				timed("a call", func() error {
					_, err := client.Append(ctx, "logs/3", []sdk.Record{{Value: []byte(fmt.Sprint(written[3].Load()))}})
					return err
				})
			}
		})
		var read [4]atomic.Int64
		for i := range read { // readers
			clients.Go(func() {
				for r, err := range client.Read(ctx, fmt.Sprint("logs/", i), sdk.FromStart(), sdk.Follow()) {
					if ctx.Err() != nil {
						return
					}
					if err != nil || string(r.Value) != fmt.Sprint(read[i].Load()) {
						t.Errorf("reader %d: %q after %d records, %v", i, r.Value, read[i].Load(), err)
						return
					}
					read[i].Add(1)
				}
			})
		}
		for round := range 2 {
			for _, n := range c.Nodes {
				time.Sleep(5 * time.Second)
				c.restart(n, time.Duration(round)*20*time.Second)
			}
		}
		time.Sleep(5 * time.Second)
		over.Store(true)
		time.Sleep(30 * time.Second)
		for i := range read {
			if got := int(read[i].Load()); got != int(written[i].Load()) || got < 100 {
				t.Errorf("stream %d: %d records written, %d read", i, written[i].Load(), got)
			}
		}
		cancel()
		clients.Wait()
		t.Logf("%d records of one producer; the longest call took %v", written[0].Load(), time.Duration(longest.Load()))
		if took := time.Duration(longest.Load()); took > 3*time.Second {
			t.Errorf("a call took %v", took)
		}
	})
}

// slowKV is a catalog that tells of changes late.
type slowKV struct {
	catalog.KV
	by time.Duration
}

func (s slowKV) Watch(ctx context.Context, prefix string, from catalog.Revision) catalog.Watch {
	w := &slowWatch{Watch: s.KV.Watch(ctx, prefix, from), c: make(chan catalog.Changes), closed: make(chan struct{})}
	go func() {
		defer close(w.c)
		for changes := range w.Watch.C() {
			select {
			case <-time.After(s.by):
			case <-w.closed:
				return
			}
			select {
			case w.c <- changes:
			case <-w.closed:
				return
			}
		}
	}()
	return w
}

type slowWatch struct {
	catalog.Watch
	c      chan catalog.Changes
	closed chan struct{}
}

func (w *slowWatch) C() <-chan catalog.Changes { return w.c }

func (w *slowWatch) Close() {
	close(w.closed)
	w.Watch.Close()
}

// A broker that has not heard that a stream was deleted and created again is asked to
// append. What means the name lands in the new stream, once, unless that broker led the old
// one: then nobody can say whether it was stored there. What means the old incarnation never
// lands in the new stream.
//
// Rows: N12
func TestN12_ForwardedByABrokerThatIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, func(i int, o *servicetest.Options) {
			if i == 2 {
				o.KV = slowKV{o.KV, 3 * time.Second}
			}
		})
		late, others := c.Nodes[2], c.Without(c.Nodes[2])
		stale := c.dial(string(late.ID))
		forwarded := 0
		for round := range 12 { // whoever leads the one and the other
			old := c.Nodes[0].Create("logs/app")
			ctx := late.Context()
			first, err := stale.Append(ctx, "logs/app", []sdk.Record{{Value: []byte("old")}})
			if err != nil || first.Incarnation != uint64(old.Incarnation) {
				t.Fatalf("%+v, %v", first, err)
			}
			led := c.Leader(old) == late
			others.Nodes[0].Delete(old)
			id := others.Nodes[0].Create("logs/app")
			time.Sleep(100 * time.Millisecond) // until the others have heard of the delete: before, a quorum has the old one
			if round%2 == 1 {
				c.Append(id, "new")
			}
			var want []string
			if round%2 == 1 {
				want = append(want, "new")
			}
			if _, err = stale.Append(ctx, "logs/app", []sdk.Record{{Value: []byte("to the old one")}}, sdk.AppendOptions{Incarnation: uint64(old.Incarnation)}); !errors.Is(err, sdk.ErrStreamDeleted) {
				t.Errorf("to the old incarnation: %v", err)
			}
			second, err := stale.Append(ctx, "logs/app", []sdk.Record{{Value: []byte("to the name")}})
			switch {
			case err == nil && second.Incarnation == uint64(id.Incarnation):
				want = append(want, "to the name")
				forwarded++
			case !led || !errors.Is(err, sdk.ErrStreamDeleted) || sdk.AppliedOf(err) != sdk.AppliedUnknown:
				t.Errorf("to the name: %+v, %v", second, err)
			}
			if got := c.Read(id, 0); !slices.Equal(got, want) {
				t.Errorf("the new stream has %q, want %q", got, want)
			}
			others.Nodes[0].Delete(id)
			time.Sleep(5 * time.Second)
		}
		if forwarded == 0 {
			t.Error("nothing was forwarded")
		}
	})
}

// A call that could not go on to a leader, since nothing listens there, was never sent: the
// client is told so, and may send it again.
func TestC7_ALeaderThatDoesNotListen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.Nodes[0].Create("logs/app")
		c.Append(id, "one")
		leader := c.Leader(id)
		c.ports[string(leader.ID)] = &loopback.Network{}
		other := c.Without(leader).Nodes[0]
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := c.dial(string(other.ID)).Append(ctx, "logs/app", []sdk.Record{{Value: []byte("two")}})
		if err == nil || strings.Contains(err.Error(), "may have been applied") {
			t.Errorf("%v", err)
		}
	})
}

// Rows: N12. Who names a stream that exists is not told of the deleted one that a broker remembers.
func TestN12_ALateBrokerLooksAtTheNameAgain(t *testing.T) {
	const name = "logs/app"
	for call, ask := range map[string]func(context.Context, *sdk.Client) error{
		"tail": func(ctx context.Context, c *sdk.Client) error {
			_, err := c.CheckTail(ctx, sdk.Shard{Stream: name})
			return err
		},
		"read": func(ctx context.Context, c *sdk.Client) (err error) {
			for _, err = range c.Read(ctx, name, sdk.FromStart()) {
			}
			return err
		},
		"positions": func(ctx context.Context, c *sdk.Client) error {
			_, err := c.Positions(ctx, sdk.Shard{Stream: name}, "g")
			return err
		},
		"second trim": func(ctx context.Context, c *sdk.Client) (err error) {
			for range 2 {
				_, err = c.Trim(ctx, sdk.Shard{Stream: name}, 0)
			}
			return err
		},
		"second fence": func(ctx context.Context, c *sdk.Client) (err error) {
			for range 2 {
				_, err = c.Fence(ctx, sdk.Shard{Stream: name}, "mine", false)
			}
			return err
		},
		"second commit": func(ctx context.Context, c *sdk.Client) (err error) {
			for range 2 {
				err = c.ForgetPosition(ctx, sdk.Shard{Stream: name}, "g")
			}
			return err
		},
		"producer": func(ctx context.Context, c *sdk.Client) error {
			_, err := c.Producer(name).Append(ctx, sdk.Record{})
			return err
		},
	} {
		t.Run(call, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, func(i int, o *servicetest.Options) {
					if i == 2 {
						o.KV = slowKV{o.KV, 3 * time.Second}
					}
				})
				late, old := c.Nodes[2], c.Nodes[0].Create(name)
				if _, err := late.Broker.Streams().Get(late.Context(), old.Stream, 0); err != nil {
					t.Fatal(err)
				}
				c.Nodes[0].Delete(old)
				c.Nodes[0].Create(name)
				if err := ask(late.Context(), c.dial(string(late.ID))); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
