package edge_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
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
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/servicetest"
)

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// hosts is the network as one client sees it. A host that is not set does not resolve.
type hosts struct{ byName sync.Map }

func (h *hosts) set(host string, to dialer) { h.byName.Store(host, to) }

func (h *hosts) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, _ := strings.Cut(address, ":")
	if to, ok := h.byName.Load(host); ok {
		return to.(dialer)(ctx, network, address)
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}}
}

// dropped is an address whose connections time out.
func dropped(t *testing.T) dialer {
	return func(context.Context, string, string) (net.Conn, error) {
		select {
		case <-time.After(10 * time.Second):
		case <-t.Context().Done():
		}
		return nil, &net.OpError{Op: "dial", Err: context.DeadlineExceeded}
	}
}

// mute is an address that accepts connections and never answers.
func mute(t *testing.T) dialer {
	return func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		context.AfterFunc(t.Context(), func() { _ = theirs.Close() })
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		return ours, nil
	}
}

// otherCluster starts a broker "b" of another cluster, which has a stream of the given name.
func otherCluster(t *testing.T, stream string) *world {
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{9}, Level: catalog.Level, Generation: 1}); err != nil {
		t.Fatal(err)
	}
	w := start(t, settings{network: &loopback.Network{}, node: servicetest.Options{World: servicetest.World{KV: kv}, ID: "b"}})
	w.Create(stream)
	return w
}

// ledBy creates a stream of one shard that a node leads.
func (c *cluster) ledBy(n *servicetest.Node, stream string) meta.ShardID {
	id := n.Create(stream)
	c.Append(id, "first")
	c.Lead(n, id)
	return id
}

// follow collects what a read yields, until the test ends.
func follow(t *testing.T, read func(context.Context) iter.Seq2[sdk.Record, error]) (values func() []string) {
	var mu sync.Mutex
	var got []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		for r, err := range read(t.Context()) {
			if err != nil && t.Context().Err() == nil {
				t.Errorf("the read ended with %v, want it to go on", err)
			}
			mu.Lock()
			got = append(got, string(r.Value))
			mu.Unlock()
		}
	}()
	t.Cleanup(func() { <-done })
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(got)
	}
}

// exercise makes one request of each kind for a stream of one shard, and appends three records.
func exercise(t *testing.T, client *sdk.Client, stream string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	for _, ack := range []sdk.Ack{sdk.AckQuorum, sdk.AckArchive} {
		p := client.Producer(stream, sdk.ProducerOptions{Ack: ack})
		_, err := p.Append(ctx, sdk.Record{Value: []byte("x")})
		must(fmt.Sprint("producer with ", ack), errors.Join(err, p.Close(ctx)))
	}
	last, err := client.Append(ctx, stream, []sdk.Record{{Value: []byte("x")}})
	must("append", err)
	var read uint64
	for _, err := range client.Read(ctx, stream, sdk.FromStart()) {
		must("read", err)
		read++
	}
	if read != last.Next {
		t.Fatalf("read %d records, want %d", read, last.Next)
	}
	_, err = client.CommitPosition(ctx, stream, "g", last.Position)
	must("commit", err)
	_, err = client.DescribeShard(ctx, sdk.Shard{Stream: stream})
	must("describe", err)
	_, err = client.MoveShard(ctx, sdk.Shard{Stream: stream}, []string{"a", "b", "c"})
	must("move", err)
}

func TestOneReachableBrokerIsEnough(t *testing.T) {
	const stream = "logs/app"
	for _, fault := range []string{"no such host", "refused", "dropped", "mute", "the same broker", "another cluster", "another service"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				id, other := c.ledBy(c.Nodes[1], stream), otherCluster(t, stream)
				var view hosts
				view.set("forwarded", c.ports["a"].Dial)
				var web loopback.Network
				server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
				listener := web.Listen()
				go func() { _ = server.Serve(listener) }()
				defer func() { _ = server.Close() }()
				if to := map[string]dialer{
					"refused": new(loopback.Network).Dial, "dropped": dropped(t), "mute": mute(t),
					"the same broker": c.ports["a"].Dial, "another cluster": other.dial, "another service": web.Dial,
				}[fault]; to != nil {
					for _, n := range c.Nodes {
						view.set(string(n.ID), to)
					}
				}
				client := c.dialWith("forwarded", sdk.Options{DialContext: view.dial})
				tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, stream) })
				time.Sleep(time.Millisecond)
				exercise(t, client, stream)
				c.Lead(c.Nodes[2], id)
				exercise(t, client, stream)
				time.Sleep(time.Minute)
				if got := tail(); len(got) != 6 {
					t.Errorf("the tail yielded %q, want 6 records", got)
				}
				if got := other.values(stream); len(got) > 0 {
					t.Errorf("the other cluster holds %q, want nothing", got)
				}
			})
		})
	}
}

func TestAClientPassesASeedThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.ledBy(c.Nodes[1], "logs/app")
		var view hosts
		view.set("hung", mute(t))
		view.set("b", c.ports["b"].Dial)
		for name, use := range map[string]func(context.Context, *sdk.Client) error{
			"call": func(ctx context.Context, c *sdk.Client) error {
				_, err := c.GetStream(ctx, "logs/app")
				return err
			},
			"call that is sent once": func(ctx context.Context, c *sdk.Client) error {
				_, err := c.Append(ctx, "logs/app", []sdk.Record{{}})
				return err
			},
			"producer": func(ctx context.Context, c *sdk.Client) error {
				_, err := c.Producer("logs/app").Append(ctx, sdk.Record{})
				return err
			},
			"read": func(ctx context.Context, c *sdk.Client) (err error) {
				for _, err = range c.Read(ctx, "logs/app", sdk.FromStart()) {
				}
				return err
			},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			if err := use(ctx, c.dialWith("hung,b", sdk.Options{DialContext: view.dial})); err != nil {
				t.Errorf("%s: %v, want an answer from the second seed", name, err)
			}
			cancel()
		}
	})
}

// move restarts a node at another address. Its old one leads to `left` from then on.
func (c *cluster) move(n *servicetest.Node, view *hosts, from, to string, left dialer) {
	view.set(from, left)
	view.set(to, c.ports[string(n.ID)].Dial)
	n.Advertise = to
	c.restart(n, 0)
	time.Sleep(time.Second)
}

func TestClientsFollowBrokersThatMove(t *testing.T) {
	const stream = "logs/app"
	for _, left := range []string{"refused", "mute", "another cluster"} {
		t.Run(left, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				var view hosts
				synctest.Wait()
				for _, n := range c.Nodes {
					id := string(n.ID)
					view.set(id, c.ports[id].Dial)
					c.ports["new-"+id] = c.ports[id]
				}
				c.ledBy(c.Nodes[1], stream)
				other := otherCluster(t, stream)
				busy, idle := c.dialWith("a,b,c", sdk.Options{DialContext: view.dial}), c.dialWith("a", sdk.Options{DialContext: view.dial})
				tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return busy.Tail(ctx, stream) })
				if _, err := idle.GetStream(t.Context(), stream); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				to := map[string]dialer{"refused": new(loopback.Network).Dial, "mute": mute(t), "another cluster": other.dial}[left]
				for _, n := range c.Nodes {
					c.move(n, &view, string(n.ID), "new-"+string(n.ID), to)
					if left == "mute" {
						time.Sleep(time.Minute) // a hung address is noticed only by a timeout
					}
				}
				for _, client := range []*sdk.Client{busy, idle} {
					exercise(t, client, stream)
				}
				time.Sleep(time.Minute)
				if got := tail(); len(got) != 6 {
					t.Errorf("the tail yielded %q, want 6 records", got)
				}
				if got := other.values(stream); len(got) > 0 {
					t.Errorf("the other cluster holds %q, want nothing", got)
				}
			})
		})
	}
}

// A cluster that was wiped or restored is another one at the same addresses.
func TestAClientGoesOnWithTheClusterThatReplacedItsOwn(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.Create("logs/app")
		var view hosts
		view.set("seed", w.dial)
		client, err := sdk.Dial("seed", sdk.Options{DialContext: view.dial})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = client.Close() }()
		if _, err := client.GetStream(t.Context(), "logs/app"); err != nil {
			t.Fatal(err)
		}
		view.set("seed", otherCluster(t, "logs/new").dial)
		_ = w.server.Close()
		if _, err := client.GetStream(w.Context(), "logs/new"); err != nil {
			t.Errorf("get a stream of the new cluster: %v", err)
		}
	})
}

// The answer of one broker about its own replica is never taken from another.
func TestNoBrokerStandsInForTheOneThatIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.ledBy(c.Nodes[1], "logs/app")
		client := c.dial("a")
		if _, err := client.GetStream(t.Context(), "logs/app"); err != nil {
			t.Fatal(err)
		}
		c.hangUp(c.Nodes[0])
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := client.GetStream(ctx, "logs/app"); err != nil {
			t.Errorf("get the stream from another broker: %v", err)
		}
		if d, err := client.DescribeShard(ctx, sdk.Shard{Stream: "logs/app"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("described by %v with error %v, want a timeout", d.GetCopy().GetMember(), err)
		}
	})
}

func TestRequestsThatAreNotRelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for _, row := range []struct {
			path, header, value string
			status              int
		}{
			{link.BrokersPath, link.RelayHeader, "b", http.StatusNoContent},
			{link.BrokersPath, link.RelayHeader, "b:80", http.StatusServiceUnavailable},
			{link.BrokersPath, link.ClusterHeader, "other", http.StatusMisdirectedRequest},
			{"/metrics", link.RelayHeader, "b", http.StatusNotFound},
		} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://a"+row.path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set(row.header, row.value)
			answer, err := c.http().Do(r)
			if err != nil {
				t.Fatal(err)
			}
			_ = answer.Body.Close()
			if marked := answer.Header.Get(link.UndeliveredHeader) != ""; answer.StatusCode != row.status || marked != (row.status >= 400) {
				t.Errorf("%+v: status %d, marked as undelivered: %v", row, answer.StatusCode, marked)
			}
		}
	})
}

// Readers that stall hold up neither calls nor another reader of their client, also when all
// their sessions pass from one broker to another.
func TestStalledRelayedReadersHoldUpNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.ledBy(c.Nodes[1], "logs/app")
		for range 8 {
			c.Append(id, strings.Repeat("x", 256<<10))
		}
		var view hosts
		view.set("forwarded", c.ports["a"].Dial)
		client := c.dialWith("forwarded", sdk.Options{DialContext: view.dial})
		for range 40 {
			next, stop := iter.Pull2(client.Read(t.Context(), "logs/app", sdk.FromStart(), sdk.Follow(), sdk.Relayed()))
			defer stop()
			if _, err, _ := next(); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		time.Sleep(time.Second)
		exercise(t, client, "logs/app")
		time.Sleep(time.Second)
		if got := tail(); len(got) != 3 {
			t.Errorf("the tail yielded %q, want 3 records", got)
		}
	})
}

// lostKV is a catalog that renews no lease and commits nothing while it is lost.
type lostKV struct {
	catalog.KV
	lost *atomic.Bool
}

func (k lostKV) KeepAlive(ctx context.Context, lease catalog.LeaseID) error {
	if k.lost.Load() {
		return meta.ErrUnavailable
	}
	return k.KV.KeepAlive(ctx, lease)
}

func (k lostKV) Commit(ctx context.Context, t catalog.Transaction) (catalog.Result, error) {
	if k.lost.Load() {
		return catalog.Result{}, meta.ErrUnavailable
	}
	return k.KV.Commit(ctx, t)
}

// A leader that is cut off from the cluster still answers its clients. They must not go on
// waiting there.
func TestATailLeavesALeaderThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lost atomic.Bool
		c := startCluster(t, func(i int, o *servicetest.Options) {
			if i == 1 {
				o.KV = lostKV{o.KV, &lost}
			}
		})
		leader := c.Nodes[1]
		id, client := c.ledBy(leader, "logs/app"), c.dial("b")
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		time.Sleep(time.Second)
		lost.Store(true)
		for _, n := range c.Without(leader).Nodes {
			c.Peers.Cut(leader.ID, n.ID)
			c.Peers.Cut(n.ID, leader.ID)
		}
		time.Sleep(10 * time.Second)
		c.Without(leader).Append(id, "next")
		time.Sleep(20 * time.Second)
		if got := tail(); !slices.Equal(got, []string{"next"}) {
			t.Errorf("the tail yielded %q, want the record of the new leader", got)
		}
	})
}

// A tail yields what was appended since it began, however late a shard opens, and nothing older.
func TestATailThatOpensLateMissesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.ledBy(c.Nodes[1], "logs/app")
		c.Append(id, "second")
		var view hosts
		view.set("seed", mute(t))
		client := c.dialWith("seed", sdk.Options{DialContext: view.dial})
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		last := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] {
			return client.Read(ctx, "logs/app", sdk.FromLast(1), sdk.Follow())
		})
		time.Sleep(time.Second)
		c.Append(id, "third")
		c.Archive(id, "fourth")
		view.set("seed", c.ports["a"].Dial)
		time.Sleep(time.Minute)
		if got, want := tail(), []string{"third", "fourth"}; !slices.Equal(got, want) {
			t.Errorf("the tail yielded %q, want %q", got, want)
		}
		if got, want := last(), []string{"second", "third", "fourth"}; !slices.Equal(got, want) {
			t.Errorf("the read from the last record yielded %q, want %q", got, want)
		}
	})
}
