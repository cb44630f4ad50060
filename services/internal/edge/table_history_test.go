package edge_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/anishathalye/porcupine"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/wal/vfs"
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
func (c *cluster) disturb(rounds int) {
	for round := range rounds {
		time.Sleep(300 * time.Millisecond)
		id := c.tableShard()
		leader := c.Leader(id)
		others := c.Without(leader).Nodes
		switch round % 3 {
		case 0:
			c.Lead(others[0], id)
		case 1:
			_ = c.edges[leader].server.Close()
			leader.Kill()
			c.hangUp(leader)
			c.Lead(others[0], id)
			leader.Restart(leader.Disk().CrashClone(vfs.CrashOptions{}))
			c.open(leader)
		case 2: // The followers store writes whose acknowledgements never reach the leader.
			for _, n := range others {
				c.Peers.Cut(n.ID, leader.ID)
			}
			time.Sleep(100 * time.Millisecond)
			c.Lead(others[1], id)
			time.Sleep(300 * time.Millisecond)
			for _, n := range others {
				c.Peers.Heal(n.ID, leader.ID)
			}
		}
	}
}

// whileDisturbed calls step from several goroutines until the disturbances are over.
func (c *cluster) whileDisturbed(callers int, step func(caller int)) {
	var done atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer done.Store(true)
	for caller := range callers {
		running.Go(func() {
			for n := 0; !done.Load() && !c.t.Failed(); n++ {
				step(caller)
				time.Sleep(time.Duration(1+n%3) * 25 * time.Millisecond) // The callers wake up together.
			}
		})
	}
	c.disturb(6)
}

func TestV1_HistoriesAreLinearizableAcrossFailoverAndPlainAppends(t *testing.T) {
	histories := map[string][]porcupine.Operation{}
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		createTable(t, c.dial("a:1"), sdk.CreateOptions{})
		var clients []*sdk.Client
		var tables []*sdk.Table
		for _, seeds := range []string{"a:1,b:1", "b:1,c:1", "c:1,a:1"} {
			client := c.dial(seeds)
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
		c.whileDisturbed(9, func(caller int) {
			ctx, cancel := context.WithTimeout(t.Context(), servicetest.Patience)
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
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, func(i int, o *servicetest.Options) {
			if i == 2 { // This broker learns late that it was deposed.
				o.KV = slowKV{o.KV, 3 * time.Second}
			}
		})
		kv, old := createTable(t, c.dial("a:1"), sdk.CreateOptions{}), c.Nodes[2]
		kv.put("k", "old")
		id := c.tableShard()
		c.Lead(old, id)
		kv.holds("k=old")
		others := c.Without(old).Nodes
		for _, n := range others {
			c.Peers.Cut(n.ID, old.ID)
			c.Peers.Cut(old.ID, n.ID)
		}
		c.Lead(others[0], id)
		on := func(n *servicetest.Node) varvev1connect.TableServiceClient {
			return varvev1connect.NewTableServiceClient(c.http(), "http://"+string(n.ID)+":1")
		}
		if _, err := on(others[0]).DeleteKey(t.Context(), &varvev1.DeleteKeyRequest{Table: tableName, Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() {
			if got, err := on(old).GetKey(ctx, &varvev1.GetKeyRequest{Table: tableName, Key: []byte("k")}); err == nil {
				t.Errorf("the deposed leader returned %v for a deleted key", got)
			}
		})
		asking.Go(func() {
			if got, _ := on(old).ListKeys(ctx, &varvev1.ListKeysRequest{Table: tableName}); len(got.GetEntries()) > 0 {
				t.Errorf("the deposed leader listed %v, want no deleted key", got)
			}
		})
	})
}

func TestV2_ACounterEqualsItsAcknowledgedAdds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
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
		client := c.dialWith("a:1,b:1,c:1", sdk.Options{DialContext: c.connect, Connect: []connect.ClientOption{connect.WithInterceptors(loseAnswers)}})
		kv := createTable(t, client, sdk.CreateOptions{})
		var acknowledged atomic.Int64
		var sums sync.Map
		c.whileDisturbed(8, func(int) {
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
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		client := c.dial("a:1")
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("n", "0")
		leader := c.Leader(c.tableShard())
		var done atomic.Bool
		var load sync.WaitGroup
		defer load.Wait()
		defer done.Store(true)
		load.Go(func() {
			p := client.Producer(tableName)
			for !done.Load() {
				var release []func()
				for _, n := range c.Without(leader).Nodes {
					release = append(release, c.Peers.Hold(n.ID, leader.ID))
				}
				for range 4 {
					if err := p.AppendAsync(t.Context(), sdk.Record{Key: []byte("plain"), Value: []byte("v")}, nil); err != nil {
						t.Error(err)
					}
					time.Sleep(10 * time.Millisecond)
				}
				for _, f := range release {
					f()
				}
			}
			if err := p.Close(t.Context()); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second)
		tables := varvev1connect.NewTableServiceClient(c.http(), "http://"+string(leader.ID)+":1")
		for want := int64(1); want <= 20; want++ {
			if got, err := tables.AddToKey(t.Context(), &varvev1.AddToKeyRequest{Table: tableName, Key: []byte("n"), Delta: 1}); err != nil || got.GetSum() != want {
				t.Fatalf("add = %v (error %v), want sum %d at the first attempt", got, err, want)
			}
		}
	})
}
