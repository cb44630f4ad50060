package connect_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Each broker in turn is stopped and started again, while clients of all kinds go on: none
// of them sees an error, nor waits for long.
//
// Rows: C7, C2, B162
func TestC7_PlannedRestartsUnderLoad(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for i := range 4 {
			c.Create(fmt.Sprint("logs/", i), 1)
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
		unlinked := c.SDK(sdk.Options{HTTPClient: c.Any().Client.HTTP2})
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
		for round := range nodetest.Sized(2, 1) {
			for _, n := range c.Nodes {
				time.Sleep(5 * time.Second)
				n.Restart(time.Duration(round) * 20 * time.Second)
			}
		}
		time.Sleep(5 * time.Second)
		over.Store(true)
		c.Settle()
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

// A broker that has not heard that a stream was deleted and created again is asked to
// append. What means the name lands in the new stream, once, unless that broker led the old
// one: then nobody can say whether it was stored there. What means the old incarnation never
// lands in the new stream.
//
// Rows: N12
func TestN12_ForwardedByABrokerThatIsLate(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "", 3*time.Second)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		late := c.Nodes[2]
		stale := late.SDK()
		forwarded := 0
		for round := range 12 { // whoever leads the one and the other
			old := c.Create("logs/app", 1)[0]
			ctx := c.Context()
			first, err := stale.Append(ctx, "logs/app", []sdk.Record{{Value: []byte("old")}})
			if err != nil || first.Incarnation != uint64(old.Incarnation) {
				t.Fatalf("%+v, %v", first, err)
			}
			led := c.Leader(old) == late
			c.Nodes[0].Delete(old) // These two do not tell the other brokers.
			id := c.Nodes[0].Create("logs/app")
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
			c.Delete(id)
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
		listening, stopListening := context.WithCancel(t.Context())
		var leader *nodetest.Node
		c := nodetest.New(t, nodetest.Options{Brokers: 3, Tune: func(_ *nodetest.Node, o *node.Options) {
			o.DialContext = reachableDuring(listening, leader.Address, o.DialContext)
		}})
		leader = c.Nodes[1]
		c.Start()
		c.LedBy(leader, "logs/app")
		stopListening()
		synctest.Wait()
		client := dialSDK(t, c.Nodes[0].Address, reachableDuring(listening, leader.Address, c.Dial))
		ctx, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond) // Later the shard gets another leader.
		defer cancel()
		_, err := client.Append(ctx, "logs/app", []sdk.Record{{Value: []byte("two")}})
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
			options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "", 3*time.Second)}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				late, old := c.Nodes[2], c.Create(name, 1)[0]
				if _, err := late.Broker.Streams().Get(c.Context(), old.Stream, 0); err != nil {
					t.Fatal(err)
				}
				c.Nodes[0].Delete(old) // These two do not tell the other brokers.
				c.Nodes[0].Create(name)
				if err := ask(c.Context(), late.SDK()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// reachableDuring is dial, but connections to one address are closed and refused once period has ended.
func reachableDuring(period context.Context, only string, dial dialer) dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == only && period.Err() != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		conn, err := dial(ctx, network, address)
		if address == only && err == nil {
			context.AfterFunc(period, func() { _ = conn.Close() })
		}
		return conn, err
	}
}
