package feature_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestTableRefusalsAreTypedAndChangeNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		old := kv.put("k", "old")
		current := kv.put("k", "text", sdk.IfVersion(old))
		kv.add("zero", 0, 0)
		kv.add("max", math.MaxInt64, math.MaxInt64)
		kv.add("min", math.MinInt64, math.MinInt64)
		kv.put("empty", "", sdk.RequestID("id"))

		wantRefusal(t, sdk.ErrKeyNotFound)(kv.Get(ctx, "never"))
		wantRefusal(t, sdk.ErrKeyExists)(kv.Put(ctx, "empty", nil, sdk.IfAbsent()))
		wantRefusal(t, sdk.ErrVersionMismatch)(kv.Put(ctx, "k", nil, sdk.IfVersion(old)))
		wantRefusal(t, sdk.ErrVersionMismatch)(nil, kv.Delete(ctx, "never", sdk.IfVersion(current)))
		wantRefusal(t, sdk.ErrNotCounter)(kv.Add(ctx, "k", 1))
		wantRefusal(t, sdk.ErrNotCounter)(kv.Add(ctx, "empty", 1))
		wantRefusal(t, sdk.ErrCounterOverflow)(kv.Add(ctx, "max", 1))
		wantRefusal(t, sdk.ErrCounterOverflow)(kv.Add(ctx, "min", -1))
		invalid := wantRefusal(t, sdk.ErrInvalid)
		invalid(kv.Get(ctx, ""))
		invalid(kv.Put(ctx, strings.Repeat("k", 4097), nil))
		invalid(kv.Put(ctx, "k", make([]byte, 1<<20+1)))
		invalid(kv.Put(ctx, "k", make([]byte, 8<<20)))
		invalid(kv.Put(ctx, "k", nil, sdk.IfVersion("")))
		invalid(kv.Put(ctx, "k", nil, sdk.TTL(-time.Second)))
		invalid(kv.Put(ctx, "k", nil, sdk.IfAbsent(), sdk.IfVersion(current)))
		invalid(kv.Put(ctx, "k", nil, sdk.RequestID("id")))
		c.Create("a/plain", 1)
		invalid(client.Table(ctx, "a/plain"))
		tables := varvev1connect.NewTableServiceClient(c.Any().Client.HTTP1, c.Any().Client.URL)
		for table, reason := range map[string]varvev1.Reason{"a/plain": varvev1.Reason_REASON_INVALID_ARGUMENT, "a/missing": varvev1.Reason_REASON_NOT_FOUND} {
			_, err := tables.PutKey(ctx, &varvev1.PutKeyRequest{Table: table, Key: []byte("k")})
			nodetest.Refused(t, err, reason)
		}

		if tail, err := client.CheckTail(ctx, sdk.Shard{Stream: tableName}); err != nil || tail.Next != 6 {
			t.Errorf("the stream has %d records (error %v), want the 6 of the successful writes", tail.Next, err)
		}
		kv.holds("empty=", "k=text", "max=9223372036854775807", "min=-9223372036854775808", "zero=0")
	})
}

func TestTableCallsEndWithTheirContextOrClient(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.Nodes[0].SDK()
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.add("n", 1, 1)
		leader := c.Leader(c.Shard(tableName, 0))
		var release []func()
		for _, n := range leader.Others() {
			release = append(release, c.Cut(n, leader))
		}
		var callers sync.WaitGroup
		for i, want := range []sdk.Applied{sdk.AppliedUnknown, sdk.AppliedNo} { // The second add waits for the first.
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(2-i)*100*time.Millisecond)
				defer cancel()
				if _, err := kv.Add(ctx, "n", 10<<i); !errors.Is(err, context.DeadlineExceeded) || sdk.AppliedOf(err) != want {
					t.Errorf("add %d: error = %v, want the deadline with applied %v", i, err, want)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		for _, f := range release {
			f()
		}
		kv.add("n", 1, 12)
		if err := client.Close(); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, sdk.ErrClosed)(kv.Get(t.Context(), "n"))
	})
}

func TestEveryBrokerAnswersTableCallsInJSON(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{Shards: 3})
		for _, n := range c.Nodes {
			for _, step := range []struct{ call, fields, want string }{
				{"PutKey", `"value":"NDE=","ttl":"60s","ifAbsent":true`, `"version"`},
				{"PutKey", `"ifAbsent":true`, `"already_exists"`},
				{"AddToKey", `"delta":"-41"`, `"sum":"0"`},
				{"GetKey", ``, `"value":"MA=="`},
				{"GetKey", ``, `"ttl"`},
				{"WatchKeys", `"current":true`, `"value":"MA=="`},
				{"WatchKeys", `"cursor":"e30"`, `"invalid_argument"`},
				{"DeleteKey", ``, `"version"`},
				{"GetKey", ``, `REASON_KEY_NOT_FOUND`},
			} {
				body := strings.TrimSuffix(`{"table":"a/t","key":"aw==",`+step.fields, ",") + "}"
				_, got := n.CallJSON("TableService/"+step.call, body)
				if !strings.Contains(strings.ReplaceAll(got, " ", ""), step.want) {
					t.Errorf("%s %s on %s = %s, want %s", step.call, body, n.ID, got, step.want)
				}
			}
		}
	})
}

func TestTableListPagesAcrossShards(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{Shards: 5})
		var want []string
		for i := range 40 {
			value := strings.Repeat("v", i%4*nodetest.Sized(300_000, 3000)) // The size of a page also cuts it.
			kv.put(fmt.Sprintf("%c%02d", "ikz"[i%3], i), value)
			if i%3 == 1 {
				want = append(want, fmt.Sprintf("k%02d %d", i, len(value)))
			}
		}
		for _, size := range []uint32{1, 4, 13, 1000} {
			var got []string
			r := &varvev1.ListKeysRequest{Table: tableName, Prefix: []byte("k"), PageSize: size}
			for more := true; more; more = r.PageToken != "" {
				page, err := c.Nodes[1].Client.Tables.ListKeys(t.Context(), r)
				if err != nil || len(page.GetEntries()) > int(size) {
					t.Fatalf("a page has %d entries (error %v), want at most %d", len(page.GetEntries()), err, size)
				}
				for _, e := range page.GetEntries() {
					got = append(got, fmt.Sprintf("%s %d", e.GetKey(), len(e.GetValue())))
				}
				r.PageToken = page.GetNextPageToken()
			}
			if !slices.Equal(got, want) {
				t.Errorf("pages of %d hold %q, want %q", size, got, want)
			}
		}
	})
}

func TestATableSeesPlainAppendsAndTrims(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{Shards: 2})
		home := batch.ShardOf([]byte("k"), 2)
		appendTo := func(shard uint32, value []byte) {
			t.Helper()
			if _, err := client.Append(t.Context(), tableName, []sdk.Record{{Key: []byte("k"), Value: value}}, sdk.AppendOptions{Shard: &shard}); err != nil {
				t.Fatal(err)
			}
		}
		expect := kv.watch(sdk.WatchOptions{})
		appendTo(home, []byte("41"))
		kv.add("k", 1, 42)
		kv.holds("k=42")
		appendTo(home, nil)
		kv.holds()
		kv.put("k", "trimmed")
		expect("k=41", "k=42", "-k", "k=trimmed")
		if _, err := client.Trim(t.Context(), sdk.Shard{Stream: tableName, Number: home}, 4); err != nil {
			t.Fatal(err)
		}
		kv.holds()
		expect("reset", "synced")
	})
}

func TestV2_ARepeatedWriteGetsItsFirstAnswerFromTheNextLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
		kv.add("n", 5, 5, sdk.RequestID("add"))
		first := kv.put("k", "first", sdk.IfAbsent(), sdk.RequestID("put"))
		if err := kv.Delete(t.Context(), "k", sdk.RequestID("delete")); err != nil {
			t.Fatal(err)
		}
		kv.add("n", 1, 6)
		kv.put("k", "second")
		for range 3 {
			kv.add("n", 5, 5, sdk.RequestID("add"))
			if again := kv.put("k", "first", sdk.IfAbsent(), sdk.RequestID("put")); again != first {
				t.Errorf("the repeated put has version %s, want %s", again, first)
			}
			if err := kv.Delete(t.Context(), "k", sdk.RequestID("delete")); err != nil {
				t.Fatal(err)
			}
			kv.holds("k=second", "n=6")
			time.Sleep(290 * time.Second)
			moveTable(c)
		}
		kv.add("n", 5, 11, sdk.RequestID("add")) // The window has passed.
	})
}

func TestV3_KeysExpireAcrossFailoverAndWatchersSeeIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
		expect := kv.watch(sdk.WatchOptions{})
		kv.put("kept", "brief", sdk.TTL(time.Minute))
		kv.put("kept", "permanent")
		kv.put("k", "v", sdk.TTL(time.Minute))
		kv.add("n", 1, 1, sdk.TTL(2*time.Minute))
		time.Sleep(40 * time.Second)
		kv.add("n", 1, 2)
		moveTable(c)
		time.Sleep(15 * time.Second)
		kv.holds("k=v", "kept=permanent", "n=2")
		time.Sleep(5 * time.Second)
		moveTable(c)
		wantRefusal(t, sdk.ErrKeyNotFound)(kv.Get(t.Context(), "k"))
		expect("kept=brief", "kept=permanent", "k=v", "n=1", "n=2", "-k", "-n") // Only the timer deletes n.
		kv.add("n", 1, 1, sdk.IfAbsent())
	})
}

func TestV3_AClockJumpDeletesNothing(t *testing.T) {
	jumps := []time.Duration{365 * 24 * time.Hour, 90 * time.Second, -time.Hour}
	for _, jump := range jumps[:nodetest.Sized(3, 1)] {
		var offset atomic.Int64
		options := nodetest.Options{Brokers: 3, Tune: nodetest.ShiftedClocks(&offset)}
		nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
			kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
			kv.put("k", "v", sdk.TTL(time.Minute))
			offset.Store(int64(jump))
			time.Sleep(10 * time.Second)
			if jump.Abs() >= time.Hour { // A new leader cannot tell a small jump from elapsed time.
				moveTable(c)
			}
			kv.put("later", "v", sdk.TTL(time.Minute))
			kv.holds("k=v", "later=v")
			time.Sleep(61 * time.Second)
			kv.holds()
		})
	}
}

func TestV4_AWatchHasNoGapAndNoRepeat(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{Shards: 4})
		const keys = 24
		padding := strings.Repeat(" ", nodetest.Sized(400_000, 4000)) // The current values take several pages.
		written := map[string]int{}
		write := func(i int) {
			key := fmt.Sprint("k", i%keys)
			written[key]++
			kv.put(key, fmt.Sprint(written[key], padding[:len(padding)/written[key]/written[key]]))
		}
		for i := range keys {
			write(i)
		}
		kv.put("other", "v")
		seen, synced, events := map[string]int{}, false, 0
		for e, err := range kv.Watch(t.Context(), sdk.WatchOptions{Prefix: "k", Current: true}) {
			var n int
			if _, scanErr := fmt.Sscan(string(e.Value), &n); e.Kind == sdk.WatchSynced && len(seen) == keys && !synced {
				synced = true
			} else if err != nil || scanErr != nil || e.Kind != sdk.WatchPut || seen[e.Key] != 0 && n != seen[e.Key]+1 {
				t.Fatalf("event of kind %d for %q with value %d (error %v), after value %d and %d keys", e.Kind, e.Key, n, err, seen[e.Key], len(seen))
			} else {
				seen[e.Key] = n
			}
			if events++; events < 80 {
				write(events * 7)
			}
			if events%30 == 5 {
				moveTable(c)
			}
			if synced && events >= 80 && fmt.Sprint(seen) == fmt.Sprint(written) {
				return
			}
		}
	})
}

func TestV4_AWatchStartsAfterAVersionOrIsReset(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		first := kv.put("k", "1")
		kv.put("k", "2")
		kv.put("kk", "other")
		kv.put("k", "3")
		kv.watch(sdk.WatchOptions{Key: "k", After: first})("k=2", "k=3")
		if _, err := client.Trim(t.Context(), sdk.Shard{Stream: tableName}, 2); err != nil {
			t.Fatal(err)
		}
		kv.watch(sdk.WatchOptions{Key: "k", After: first})("reset", "k=3", "synced")
	})
}

func TestV5_ARecreatedTableIsEmpty(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		old := kv.put("k", "old")
		kv.add("n", 7, 7, sdk.RequestID("add"))
		expect := kv.watch(sdk.WatchOptions{})
		down := c.Leader(c.Shard(tableName, 0))
		down.Kill()
		if _, err := client.DeleteStream(ctx, tableName, 0); err != nil {
			t.Fatal(err)
		}
		fresh := createTable(t, client, sdk.CreateOptions{})
		down.Start()
		for _, n := range c.Nodes {
			_, err := n.Client.Tables.GetKey(ctx, &varvev1.GetKeyRequest{Table: tableName, Key: []byte("k")})
			nodetest.Refused(t, err, varvev1.Reason_REASON_KEY_NOT_FOUND)
		}
		kv.holds()
		expect("deleted")
		fresh.put("k", "new") // It has the offset of the old key.
		wantRefusal(t, sdk.ErrVersionMismatch)(kv.Put(ctx, "k", nil, sdk.IfVersion(old)))
		fresh.watch(sdk.WatchOptions{After: old})("deleted")
		fresh.add("n", 1, 1)
		kv.add("n", 7, 8, sdk.RequestID("add"))
	})
}

func TestV6_AFullTableRefusesOnlyNewKeys(t *testing.T) {
	const fit = 1024 / (64 + len("k00"))
	for _, s := range []struct {
		memory int64
		table  *sdk.StreamSettings
	}{{table: &sdk.StreamSettings{IndexBytes: new(uint64(1024))}}, {memory: 1024}} {
		options := nodetest.Options{Tune: withTableMemory(s.memory)}
		nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
			kv := createTable(t, c.SDK(sdk.Options{}), sdk.CreateOptions{Settings: s.table})
			for i := range fit {
				kv.put(fmt.Sprintf("k%02d", i), "0")
			}
			wantRefusal(t, sdk.ErrExhausted)(kv.Put(t.Context(), "new", nil))
			wantRefusal(t, sdk.ErrExhausted)(kv.Add(t.Context(), "new", 1))
			kv.add("k00", 1, 1)
			if err := kv.Delete(t.Context(), "k01"); err != nil {
				t.Fatal(err)
			}
			kv.put("new", "v")
		})
	}
}

func TestV6_AnIdleTableHibernatesAndDropsItsIndex(t *testing.T) {
	// With this limit, the second table has room only after the index of the first is dropped.
	options := nodetest.Options{Flags: []string{"--hibernate-after=1m"}, Tune: withTableMemory(140)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("k", "v", sdk.TTL(time.Hour))
		kv.put("x", "v", sdk.TTL(10*time.Minute))
		second, err := client.CreateTable(ctx, "a/second")
		if err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, sdk.ErrExhausted)(second.Put(ctx, "k", nil))
		c.Advance(10 * time.Minute) // The key x expires.
		c.AwaitHibernation(c.Shard(tableName, 0))
		testTable{second, t}.put("k", "v")
		kv.holds("k=v")
	})
}
