package feature_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/anishathalye/porcupine"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// keyStep is an operation with its outcome. Values are numbers, and 0 stands for an absent key.
type keyStep struct {
	key      string
	kind     string // One of get, set, create, swap and add.
	old, new int64  // A swap sets new if the key has old. A get returns old, and an add returns new.
	refused  bool
}

func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return int64(0) },
		Step: func(state, input, _ any) (bool, any) {
			switch value, s := state.(int64), input.(keyStep); {
			case s.kind == "get":
				return value == s.old, value
			case s.kind == "add":
				return s.new == value+1, s.new
			case s.kind == "swap" && s.refused:
				return true, value // The version may be old although the value is the same.
			case s.kind == "create" && s.refused:
				return value != 0, value
			default:
				return s.kind == "set" || value == s.old, s.new
			}
		},
	}
}

// disturb changes the leader of the table's first shard by a move, a crash and a partition in turn.
func disturb(c *nodetest.Cluster, rounds int) {
	for round := range rounds {
		time.Sleep(300 * time.Millisecond)
		id := c.Shard(tableName, 0)
		leader := c.Leader(id)
		others := leader.Others()
		switch round % 3 {
		case 0:
			c.Lead(others[0], id)
		case 1:
			leader.PowerCut(vfstest.CrashOptions{})
			c.Lead(others[0], id)
			leader.Start()
		case 2: // The followers store writes whose acknowledgements never reach the leader.
			healFirst, healSecond := c.Cut(others[0], leader), c.Cut(others[1], leader)
			time.Sleep(100 * time.Millisecond)
			c.Lead(others[1], id)
			time.Sleep(300 * time.Millisecond)
			healFirst()
			healSecond()
		}
	}
}

// whileDisturbed calls step from several goroutines until the disturbances are over.
func whileDisturbed(c *nodetest.Cluster, callers int, step func(caller int)) {
	var done atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer done.Store(true)
	for caller := range callers {
		running.Go(func() {
			for n := 0; !done.Load() && !c.T.Failed(); n++ {
				step(caller)
				time.Sleep(time.Duration(1+n%3) * 25 * time.Millisecond) // The callers wake up together.
			}
		})
	}
	disturb(c, 6)
}

func TestV1_HistoriesAreLinearizableAcrossFailoverAndPlainAppends(t *testing.T) {
	histories := map[string][]porcupine.Operation{}
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
		var clients []*sdk.Client
		var tables []*sdk.Table
		for _, n := range c.Nodes {
			client := n.SDK()
			table, err := client.Table(t.Context(), tableName)
			if err != nil {
				t.Fatal(err)
			}
			clients, tables = append(clients, client), append(tables, table)
		}
		var mu sync.Mutex
		var clock atomic.Int64
		record := func(s keyStep, run func(*keyStep) error) {
			began := clock.Add(1)
			err := run(&s)
			s.refused = errors.Is(err, sdk.ErrKeyExists) || errors.Is(err, sdk.ErrVersionMismatch)
			if err != nil && !s.refused && !errors.Is(err, sdk.ErrKeyNotFound) {
				t.Errorf("%+v: %v", s, err)
			}
			mu.Lock()
			defer mu.Unlock()
			histories[s.key] = append(histories[s.key], porcupine.Operation{Input: s, Call: began, Return: clock.Add(1)})
		}
		whileDisturbed(c, 9, func(caller int) {
			ctx, cancel := context.WithTimeout(t.Context(), nodetest.Patience)
			defer cancel()
			kv, s := tables[caller%3], keyStep{key: fmt.Sprint("k", rand.IntN(2)), kind: "set", new: clock.Add(1) << 20}
			value := []byte(strconv.FormatInt(s.new, 10))
			var version sdk.Version
			record(keyStep{key: s.key, kind: "get"}, func(get *keyStep) error {
				e, err := kv.Get(ctx, s.key)
				get.old, _ = strconv.ParseInt(string(e.Value), 10, 64)
				s.old, version = get.old, e.Version
				return err
			})
			record(s, func(s *keyStep) (err error) {
				switch choice := rand.IntN(6); {
				case choice == 0:
					_, err = kv.Put(ctx, s.key, value)
				case choice == 1:
					s.new, err = 0, kv.Delete(ctx, s.key)
				case choice == 2:
					_, err = clients[caller%3].Append(ctx, tableName, []sdk.Record{{Key: []byte(s.key), Value: value}}, sdk.AppendOptions{Idempotent: true})
				case choice == 3:
					s.kind = "add"
					s.new, err = kv.Add(ctx, s.key, 1)
				case version == "":
					s.kind = "create"
					_, err = kv.Put(ctx, s.key, value, sdk.IfAbsent())
				default:
					s.kind = "swap"
					_, err = kv.Put(ctx, s.key, value, sdk.IfVersion(version))
				}
				return err
			})
		})
	})
	for key, history := range histories {
		if len(history) < 100 || !porcupine.CheckOperations(registerModel(), history) {
			t.Errorf("the %d operations on %s are too few or not linearizable: %+v", len(history), key, history)
		}
	}
}

func TestV1_ADeposedLeaderGivesNoStaleAnswer(t *testing.T) {
	// Broker c learns late that it was deposed.
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "", 3*time.Second)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		kv, old := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{}), c.Nodes[2]
		kv.put("k", "old")
		id := c.Shard(tableName, 0)
		c.Lead(old, id)
		kv.holds("k=old")
		others := old.Others()
		old.Isolate()
		c.Lead(others[0], id)
		if _, err := others[0].Client.Tables.DeleteKey(t.Context(), &varvev1.DeleteKeyRequest{Table: tableName, Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() {
			if got, err := old.Client.Tables.GetKey(ctx, &varvev1.GetKeyRequest{Table: tableName, Key: []byte("k")}); err == nil {
				t.Errorf("the deposed leader returned %v for a deleted key", got)
			}
		})
		asking.Go(func() {
			if got, _ := old.Client.Tables.ListKeys(ctx, &varvev1.ListKeysRequest{Table: tableName}); len(got.GetEntries()) > 0 {
				t.Errorf("the deposed leader listed %v, want no deleted key", got)
			}
		})
	})
}

func TestV2_ACounterEqualsItsAcknowledgedAdds(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		var answers atomic.Int64
		loseAnswers := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
				response, err := next(ctx, r)
				if err == nil && answers.Add(1)%5 == 0 {
					return nil, connect.NewError(connect.CodeUnavailable, errors.New("the answer was lost"))
				}
				return response, err
			}
		})
		client := c.SDK(sdk.Options{Connect: []connect.ClientOption{connect.WithInterceptors(loseAnswers)}})
		kv := createTable(t, client, sdk.CreateOptions{})
		var acknowledged atomic.Int64
		var sums sync.Map
		whileDisturbed(c, 8, func(int) {
			sum, err := kv.Add(t.Context(), "n", 1)
			if _, repeated := sums.LoadOrStore(sum, true); err != nil || repeated {
				t.Errorf("add = %d (error %v), want a sum that no other add got", sum, err)
			}
			acknowledged.Add(1)
		})
		kv.holds(fmt.Sprint("n=", acknowledged.Load()))
	})
}

// The followers' answers are delayed, so that the log always ends in appends that are not committed.
func TestV1_PipelinedPlainAppendsDoNotStarveAWrite(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: withLatency}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.Nodes[0].SDK()
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("n", "0")
		leader := c.Leader(c.Shard(tableName, 0))
		var done atomic.Bool
		var load sync.WaitGroup
		defer load.Wait()
		defer done.Store(true)
		load.Go(func() {
			p := client.Producer(tableName)
			for !done.Load() {
				if err := p.AppendAsync(t.Context(), sdk.Record{Key: []byte("plain"), Value: []byte("v")}, nil); err != nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
			if err := p.Close(t.Context()); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second)
		tables := leader.Client.Tables
		for want := int64(1); want <= 20; want++ {
			if got, err := tables.AddToKey(t.Context(), &varvev1.AddToKeyRequest{Table: tableName, Key: []byte("n"), Delta: 1}); err != nil || got.GetSum() != want {
				t.Fatalf("add = %v (error %v), want sum %d at the first attempt", got, err, want)
			}
		}
	})
}

// withLatency delays everything that a broker receives.
func withLatency(_ *nodetest.Node, o *node.Options) {
	listen, dial := o.Listen, o.DialContext
	o.Listen = func(network, address string) (net.Listener, error) {
		l, err := listen(network, address)
		return slowListener{l}, err
	}
	o.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return slowed(dial(ctx, network, address))
	}
}

type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) { return slowed(l.Listener.Accept()) }

type slowConn struct{ net.Conn }

func slowed(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return slowConn{conn}, nil
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		time.Sleep(20 * time.Millisecond)
	}
	return n, err
}
