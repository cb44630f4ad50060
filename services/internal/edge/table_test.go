package edge_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/servicetest"
)

const tableName = "a/t"

// testTable is a table whose methods fail the test.
type testTable struct {
	*sdk.Table
	t *testing.T
}

func createTable(t *testing.T, client *sdk.Client, o sdk.CreateOptions) testTable {
	t.Helper()
	table, err := client.CreateTable(t.Context(), tableName, o)
	if err != nil {
		t.Fatal(err)
	}
	return testTable{table, t}
}

func (kv testTable) put(key, value string, options ...sdk.WriteOption) sdk.Version {
	kv.t.Helper()
	version, err := kv.Put(kv.t.Context(), key, []byte(value), options...)
	if err != nil {
		kv.t.Fatal(err)
	}
	return version
}

func (kv testTable) add(key string, delta, want int64, options ...sdk.WriteOption) {
	kv.t.Helper()
	if sum, err := kv.Add(kv.t.Context(), key, delta, options...); err != nil || sum != want {
		kv.t.Fatalf("adding %d to %s = %d (error %v), want %d", delta, key, sum, err, want)
	}
}

// holds checks the whole table against "key=value" pairs, by a list and by gets.
func (kv testTable) holds(want ...string) {
	kv.t.Helper()
	var got []string
	for e, err := range kv.List(kv.t.Context(), "") {
		if err != nil {
			kv.t.Fatal(err)
		}
		if one, err := kv.Get(kv.t.Context(), e.Key); err != nil || one.Version != e.Version || string(one.Value) != string(e.Value) {
			kv.t.Errorf("get = %+v (error %v), want the listed %+v", one, err, e)
		}
		got = append(got, e.Key+"="+string(e.Value))
	}
	if !slices.Equal(got, want) {
		kv.t.Fatalf("the table holds %.500q, want %.500q", got, want)
	}
}

// watch returns a function that checks the next events.
func (kv testTable) watch(o sdk.WatchOptions) (expect func(want ...string)) {
	ctx, cancel := context.WithTimeout(kv.t.Context(), 24*time.Hour)
	next, stop := iter.Pull2(kv.Watch(ctx, o))
	kv.t.Cleanup(func() { cancel(); stop() })
	return func(want ...string) {
		kv.t.Helper()
		for _, w := range want {
			e, err, _ := next()
			got := map[sdk.WatchEventKind]string{sdk.WatchPut: e.Key + "=" + string(e.Value), sdk.WatchDelete: "-" + e.Key, sdk.WatchReset: "reset", sdk.WatchSynced: "synced"}[e.Kind]
			if errors.Is(err, sdk.ErrStreamDeleted) {
				got = "deleted"
			}
			if got != w {
				kv.t.Fatalf("event = %q (error %v), want %q", got, err, w)
			}
		}
	}
}

// wantRefusal returns a check that a call has failed with want and has changed nothing.
func wantRefusal(t *testing.T, want error) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if !errors.Is(err, want) || sdk.AppliedOf(err) != sdk.AppliedNo {
			t.Errorf("error = %v, want %q and not applied", err, want)
		}
	}
}

func (c *cluster) tableShard() meta.ShardID {
	c.t.Helper()
	row, err := c.Nodes[0].Catalog.Stream(c.t.Context(), meta.StreamName{Namespace: "a", Name: "t"})
	if err != nil {
		c.t.Fatal(err)
	}
	return row.Shard(0)
}

// moveTable gives shard 0 of the table to another leader.
func (c *cluster) moveTable() {
	c.t.Helper()
	id := c.tableShard()
	c.Lead(c.Without(c.Leader(id)).Nodes[0], id)
}

func TestTableRefusalsAreTypedAndChangeNothing(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		ctx, client := t.Context(), w.sdkClient()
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
		w.make("a/plain", 1)
		invalid(client.Table(ctx, "a/plain"))
		tables := varvev1connect.NewTableServiceClient(w.http1, w.url)
		for table, reason := range map[string]varvev1.Reason{"a/plain": varvev1.Reason_REASON_INVALID_ARGUMENT, "a/missing": varvev1.Reason_REASON_NOT_FOUND} {
			_, err := tables.PutKey(ctx, &varvev1.PutKeyRequest{Table: table, Key: []byte("k")})
			refused(t, err, reason)
		}

		if tail, err := client.CheckTail(ctx, sdk.Shard{Stream: tableName}); err != nil || tail.Next != 6 {
			t.Errorf("the stream has %d records (error %v), want the 6 of the successful writes", tail.Next, err)
		}
		kv.holds("empty=", "k=text", "max=9223372036854775807", "min=-9223372036854775808", "zero=0")
	})
}

func TestTableCallsEndWithTheirContextOrClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		client := c.dial("a:1")
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.add("n", 1, 1)
		leader := c.Leader(c.tableShard())
		var release []func()
		for _, n := range c.Without(leader).Nodes {
			release = append(release, c.Peers.Hold(n.ID, leader.ID))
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
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		createTable(t, c.dial("a:1"), sdk.CreateOptions{Shards: 3})
		for _, n := range c.Nodes {
			w := &world{t: t, url: "http://" + string(n.ID) + ":1"}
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
				_, got := w.post(c.http(), "/varve.v1.TableService/"+step.call, "application/json", strings.NewReader(body))
				if !strings.Contains(strings.ReplaceAll(got, " ", ""), step.want) {
					t.Errorf("%s %s on %s = %s, want %s", step.call, body, n.ID, got, step.want)
				}
			}
		}
	})
}

func TestTableListPagesAcrossShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{Shards: 5})
		var want []string
		for i := range 40 {
			value := strings.Repeat("v", i%4*300_000) // The size of a page also cuts it.
			kv.put(fmt.Sprintf("%c%02d", "ikz"[i%3], i), value)
			if i%3 == 1 {
				want = append(want, fmt.Sprintf("k%02d %d", i, len(value)))
			}
		}
		for _, size := range []uint32{1, 4, 13, 1000} {
			var got []string
			r := &varvev1.ListKeysRequest{Table: tableName, Prefix: []byte("k"), PageSize: size}
			for more := true; more; more = r.PageToken != "" {
				page, err := varvev1connect.NewTableServiceClient(c.http(), "http://b:1").ListKeys(t.Context(), r)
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
	bubble(t, settings{}, func(t *testing.T, w *world) {
		client := w.sdkClient()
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
		appendTo(1-home, []byte("in the wrong shard"))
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
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{})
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
			c.moveTable()
		}
		kv.add("n", 5, 11, sdk.RequestID("add")) // The window has passed.
	})
}

func TestV3_KeysExpireAcrossFailoverAndWatchersSeeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{})
		expect := kv.watch(sdk.WatchOptions{})
		kv.put("kept", "brief", sdk.TTL(time.Minute))
		kv.put("kept", "permanent")
		kv.put("k", "v", sdk.TTL(time.Minute))
		kv.add("n", 1, 1, sdk.TTL(2*time.Minute))
		time.Sleep(40 * time.Second)
		kv.add("n", 1, 2)
		c.moveTable()
		time.Sleep(15 * time.Second)
		kv.holds("k=v", "kept=permanent", "n=2")
		time.Sleep(5 * time.Second)
		c.moveTable()
		wantRefusal(t, sdk.ErrKeyNotFound)(kv.Get(t.Context(), "k"))
		expect("kept=brief", "kept=permanent", "k=v", "n=1", "n=2", "-k", "-n") // Only the timer deletes n.
		kv.add("n", 1, 1, sdk.IfAbsent())
	})
}

func TestV3_AClockJumpDeletesNothing(t *testing.T) {
	for _, jump := range []time.Duration{90 * time.Second, 365 * 24 * time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var offset atomic.Int64
			c := startCluster(t, func(_ int, o *servicetest.Options) {
				o.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
			})
			kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{})
			kv.put("k", "v", sdk.TTL(time.Minute))
			offset.Store(int64(jump))
			time.Sleep(10 * time.Second)
			if jump.Abs() >= time.Hour { // A new leader cannot tell a small jump from elapsed time.
				c.moveTable()
			}
			kv.put("later", "v", sdk.TTL(time.Minute))
			kv.holds("k=v", "later=v")
			time.Sleep(61 * time.Second)
			kv.holds()
		})
	}
}

func TestV4_AWatchHasNoGapAndNoRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{Shards: 4})
		const keys = 24
		padding := strings.Repeat(" ", 400_000) // The current values take several pages.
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
				c.moveTable()
			}
			if synced && events >= 80 && fmt.Sprint(seen) == fmt.Sprint(written) {
				return
			}
		}
	})
}

func TestV4_AWatchStartsAfterAVersionOrIsReset(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		client := w.sdkClient()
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
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		ctx, client := t.Context(), c.dial("a:1,b:1,c:1")
		kv := createTable(t, client, sdk.CreateOptions{})
		old := kv.put("k", "old")
		kv.add("n", 7, 7, sdk.RequestID("add"))
		expect := kv.watch(sdk.WatchOptions{})
		down := c.Leader(c.tableShard())
		c.hangUp(down)
		down.Kill()
		if _, err := client.DeleteStream(ctx, tableName, 0); err != nil {
			t.Fatal(err)
		}
		fresh := createTable(t, client, sdk.CreateOptions{})
		down.Restart(nil)
		c.open(down)
		for _, n := range c.Nodes {
			_, err := varvev1connect.NewTableServiceClient(c.http(), "http://"+string(n.ID)+":1").GetKey(ctx, &varvev1.GetKeyRequest{Table: tableName, Key: []byte("k")})
			refused(t, err, varvev1.Reason_REASON_KEY_NOT_FOUND)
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
		api   api.Options
		table *sdk.StreamSettings
	}{{table: &sdk.StreamSettings{IndexBytes: new(uint64(1024))}}, {api: api.Options{TableMemory: 1024}}} {
		bubble(t, settings{api: s.api}, func(t *testing.T, w *world) {
			kv := createTable(t, w.sdkClient(), sdk.CreateOptions{Settings: s.table})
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
	bubble(t, settings{node: servicetest.Options{Sleep: time.Minute}, api: api.Options{TableMemory: 140}}, func(t *testing.T, w *world) {
		ctx, client := t.Context(), w.sdkClient()
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("k", "v", sdk.TTL(time.Hour))
		kv.put("x", "v", sdk.TTL(10*time.Minute))
		second, err := client.CreateTable(ctx, "a/second")
		if err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, sdk.ErrExhausted)(second.Put(ctx, "k", nil))
		time.Sleep(20 * time.Minute)
		stream, err := w.Catalog.Stream(ctx, meta.StreamName{Namespace: "a", Name: "t"})
		if err != nil {
			t.Fatal(err)
		}
		if row, err := w.Catalog.Shard(ctx, stream.Shard(0)); err != nil || row.State != catalog.ShardHibernating {
			t.Fatalf("the shard's state is %v (error %v), want hibernating", row.State, err)
		}
		testTable{second, t}.put("k", "v")
		kv.holds("k=v")
	})
}
