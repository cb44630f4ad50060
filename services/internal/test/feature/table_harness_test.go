package feature_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const tableName = "a/t"

// testTable is a table whose methods fail the test.
type testTable struct {
	*sdk.Table
	t *testing.T
}

func createTable(t *testing.T, client *sdk.Client, o sdk.CreateOptions) testTable {
	t.Helper()
	if _, err := client.CreateNamespace(t.Context(), "a", nil, "once"); err != nil {
		t.Fatal(err)
	}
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

// moveTable gives shard 0 of the table to another leader.
func moveTable(c *nodetest.Cluster) {
	c.T.Helper()
	id := c.Shard(tableName, 0)
	c.Lead(c.Leader(id).Others()[0], id)
}

// withTableMemory limits the keys of a broker's tables to less than --memory-limit can.
func withTableMemory(limit int64) func(*nodetest.Node, *node.Options) {
	return func(_ *nodetest.Node, o *node.Options) {
		o.TuneAPI = func(o *node.APIOptions) { o.TableMemory = limit }
	}
}
