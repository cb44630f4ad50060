package connect_test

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
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// hosts is the network as one client sees it. A host that is not set does not resolve.
type hosts struct{ byName sync.Map }

func (h *hosts) set(address string, to dialer) {
	host, _, _ := strings.Cut(address, ":")
	h.byName.Store(host, to)
}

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
func otherCluster(t *testing.T, stream string) *nodetest.Cluster {
	c := nodetest.New(t, nodetest.Options{})
	c.Nodes[0].ID = "b"
	c.Start()
	c.Create(stream, 1)
	return c
}

// toBroker connects to one broker, whatever the address.
func toBroker(c *nodetest.Cluster, id meta.BrokerID) dialer {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return c.Dial(ctx, network, c.Node(id).Address)
	}
}

// dialSDK returns a client that has its own view of the network.
func dialSDK(t *testing.T, seeds string, dial dialer) *sdk.Client {
	t.Helper()
	client, err := sdk.Dial(seeds, sdk.Options{DialContext: dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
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
				other := otherCluster(t, stream) // It idles while the other cluster ends, and one idle broker costs least.
				c := nodetest.Start(t, nodetest.Options{Brokers: 3})
				id := c.LedBy(c.Nodes[1], stream)
				var view hosts
				view.set("forwarded", toBroker(c, "a"))
				var web loopback.Network
				server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
				listener := web.Listen()
				go func() { _ = server.Serve(listener) }()
				defer func() { _ = server.Close() }()
				if to := map[string]dialer{
					"refused": new(loopback.Network).Dial, "dropped": dropped(t), "mute": mute(t),
					"the same broker": toBroker(c, "a"), "another cluster": toBroker(other, "b"), "another service": web.Dial,
				}[fault]; to != nil {
					for _, n := range c.Nodes {
						view.set(n.Address, to)
					}
				}
				client := dialSDK(t, "forwarded", view.dial)
				tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, stream) })
				time.Sleep(time.Millisecond)
				exercise(t, client, stream)
				c.Lead(c.Nodes[2], id)
				exercise(t, client, stream)
				c.Eventually("the tail has caught up", func() bool { return len(tail()) >= 6 })
				c.Settle()
				if got := tail(); len(got) != 6 {
					t.Errorf("the tail yielded %q, want 6 records", got)
				}
				if got := other.Read(other.Shard(stream, 0), 0); len(got) > 0 {
					t.Errorf("the other cluster holds %q, want nothing", got)
				}
			})
		})
	}
}

func TestAClientPassesASeedThatHangs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[1], "logs/app")
		var view hosts
		view.set("hung", mute(t))
		view.set(c.Nodes[1].Address, c.Dial)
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
			if err := use(ctx, dialSDK(t, "hung,"+c.Nodes[1].Address, view.dial)); err != nil {
				t.Errorf("%s: %v, want an answer from the second seed", name, err)
			}
			cancel()
		}
	})
}

// move restarts a broker with another advertised address. For clients, its old one leads to left.
func move(c *nodetest.Cluster, n *nodetest.Node, view *hosts, left dialer) {
	address := fmt.Sprintf("new-%s:4400", n.ID)
	view.set(n.Address, left)
	view.set(address, toBroker(c, n.ID))
	n.Flags = append(n.Flags, "--advertise="+address)
	n.Restart(0)
	c.Settle()
}

func TestClientsFollowBrokersThatMove(t *testing.T) {
	const stream = "logs/app"
	for _, left := range []string{"refused", "mute", "another cluster"} {
		t.Run(left, func(t *testing.T) {
			tune := func(n *nodetest.Node, o *node.Options) { // Only clients can resolve the new names.
				o.Config.Reach = map[string]string{string(n.ID): n.Address}
				for _, other := range n.Others() {
					o.Config.Reach[string(other.ID)] = other.Address
				}
			}
			options := nodetest.Options{Brokers: 3, Tune: tune}
			synctest.Test(t, func(t *testing.T) {
				other := otherCluster(t, stream) // It idles while the other cluster ends, and one idle broker costs least.
				c := nodetest.Start(t, options)
				var view hosts
				for _, n := range c.Nodes {
					view.set(n.Address, c.Dial)
				}
				c.LedBy(c.Nodes[1], stream)
				busy, idle := c.SDK(sdk.Options{DialContext: view.dial}), dialSDK(t, c.Nodes[0].Address, view.dial)
				tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return busy.Tail(ctx, stream) })
				if _, err := idle.GetStream(t.Context(), stream); err != nil {
					t.Fatal(err)
				}
				c.Settle()
				to := map[string]dialer{"refused": new(loopback.Network).Dial, "mute": mute(t), "another cluster": toBroker(other, "b")}[left]
				for _, n := range c.Nodes {
					move(c, n, &view, to)
					if left == "mute" {
						time.Sleep(time.Minute) // a hung address is noticed only by a timeout
					}
				}
				for _, client := range []*sdk.Client{busy, idle} {
					exercise(t, client, stream)
				}
				c.Eventually("the tail has caught up", func() bool { return len(tail()) >= 6 })
				c.Settle()
				if got := tail(); len(got) != 6 {
					t.Errorf("the tail yielded %q, want 6 records", got)
				}
				if got := other.Read(other.Shard(stream, 0), 0); len(got) > 0 {
					t.Errorf("the other cluster holds %q, want nothing", got)
				}
			})
		})
	}
}

// A cluster that was wiped or restored is another one at the same addresses.
func TestAClientGoesOnWithTheClusterThatReplacedItsOwn(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.Cluster.Create("logs/app", 1)
		var view hosts
		view.set("seed", toBroker(w.Cluster, "a"))
		client := dialSDK(t, "seed", view.dial)
		if _, err := client.GetStream(t.Context(), "logs/app"); err != nil {
			t.Fatal(err)
		}
		view.set("seed", toBroker(otherCluster(t, "logs/new"), "b"))
		w.Node.Kill()
		if _, err := client.GetStream(w.Context(), "logs/new"); err != nil {
			t.Errorf("get a stream of the new cluster: %v", err)
		}
	})
}

// The answer of one broker about its own replica is never taken from another.
func TestNoBrokerStandsInForTheOneThatIsAsked(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[1], "logs/app")
		client := c.Nodes[0].SDK()
		if _, err := client.GetStream(t.Context(), "logs/app"); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].Kill()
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		for _, row := range []struct {
			path, header, value string
			status              int
		}{
			{link.BrokersPath, link.RelayHeader, "b", http.StatusNoContent},
			{link.BrokersPath, link.RelayHeader, "b:80", http.StatusServiceUnavailable},
			{link.BrokersPath, link.ClusterHeader, "other", http.StatusMisdirectedRequest},
			{"/metrics", link.RelayHeader, "b", http.StatusNotFound},
		} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.Any().Client.URL+row.path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set(row.header, row.value)
			answer, err := c.Any().Client.HTTP2.Do(r)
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Nodes[1], "logs/app")
		for range 8 {
			c.Append(id, strings.Repeat("x", 256<<10))
		}
		var view hosts
		view.set("forwarded", toBroker(c, "a"))
		client := dialSDK(t, "forwarded", view.dial)
		for range nodetest.Sized(40, 5) {
			next, stop := iter.Pull2(client.Read(t.Context(), "logs/app", sdk.FromStart(), sdk.Follow(), sdk.Relayed()))
			defer stop()
			if _, err, _ := next(); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		c.Settle()
		exercise(t, client, "logs/app")
		c.Settle()
		if got := tail(); len(got) != 3 {
			t.Errorf("the tail yielded %q, want 3 records", got)
		}
	})
}

// A leader that is cut off from the cluster still answers its clients. They must not go on
// waiting there.
func TestATailLeavesALeaderThatIsCutOff(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		leader := c.Nodes[1]
		id, client := c.LedBy(leader, "logs/app"), c.Nodes[1].SDK()
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		c.Settle()
		leader.CutCatalog()
		leader.Isolate()
		c.Settle()
		c.Append(id, "next")
		c.Within(20*time.Second, "the tail has a record", func() bool { return len(tail()) > 0 })
		c.Settle()
		if got := tail(); !slices.Equal(got, []string{"next"}) {
			t.Errorf("the tail yielded %q, want the record of the new leader", got)
		}
	})
}

// A tail yields what was appended since it began, however late a shard opens, and nothing older.
func TestATailThatOpensLateMissesNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Nodes[1], "logs/app")
		c.Append(id, "second")
		var view hosts
		view.set("seed", mute(t))
		client := dialSDK(t, "seed", view.dial)
		tail := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] { return client.Tail(ctx, "logs/app") })
		last := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] {
			return client.Read(ctx, "logs/app", sdk.FromLast(1), sdk.Follow())
		})
		time.Sleep(time.Second)
		c.Append(id, "third")
		c.Archive(id, "fourth")
		view.set("seed", toBroker(c, "a"))
		c.Eventually("the tail has caught up", func() bool { return len(tail()) >= 2 && len(last()) >= 3 })
		c.Settle()
		if got, want := tail(), []string{"third", "fourth"}; !slices.Equal(got, want) {
			t.Errorf("the tail yielded %q, want %q", got, want)
		}
		if got, want := last(), []string{"second", "third", "fourth"}; !slices.Equal(got, want) {
			t.Errorf("the read from the last record yielded %q, want %q", got, want)
		}
	})
}

func TestAReadReachesALeaderWhoseNameHadLedToAnotherBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		var network hosts
		address := c.Nodes[1].Address
		client := dialSDK(t, address, network.dial)
		for _, n := range c.Nodes[:2] { // The first read keeps its connection to the wrong broker open.
			network.set(address, toBroker(c, n.ID))
			stream := "n/" + string(n.ID)
			c.LedBy(n, stream)
			values := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] {
				return client.Read(ctx, stream, sdk.FromStart(), sdk.Follow())
			})
			c.Within(5*time.Second, "the read gets its record", func() bool { return len(values()) == 1 })
			c.Advance(time.Second)
		}
	})
}
