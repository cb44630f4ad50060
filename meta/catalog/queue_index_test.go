package catalog_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
)

// indexFixture is a catalog that can have queues, and that has not finalized the index.
type indexFixture struct {
	t     *testing.T
	kv    *observedKV
	c     *catalog.Catalog
	index catalog.QueueIndex
}

func newIndexFixture(t *testing.T) *indexFixture {
	kv := newObservedKV(t)
	f := &indexFixture{t: t, kv: kv}
	_, err := catalog.Initialize(t.Context(), kv, clusterRow)
	f.must(err)
	f.c = reopen(t, kv, catalog.Options{})
	f.index = f.c.QueueIndex()
	_, err = f.c.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, "first")
	f.must(err)
	return f
}

func (f *indexFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// removeIndex leaves the queues as a release without the index has stored them.
func (f *indexFixture) removeIndex() {
	op := kvstore.Op{Key: "queue-streams/", Delete: true, Prefix: true}
	_, err := f.kv.Commit(f.t.Context(), kvstore.Transaction{Then: []kvstore.Op{op}})
	f.must(err)
}

func (f *indexFixture) addQueue(source catalog.StreamRow, group string) meta.StreamName {
	letters := meta.DeadLetterStream(source.Name, source.Incarnation, group)
	_, _, err := f.c.Streams().Create(f.t.Context(), catalog.CreateStream{Name: letters, Shards: 2, QueueOf: source.Name})
	f.must(err)
	return letters
}

// interrupt runs a step once, before the next transaction that writes a key with a prefix.
func (f *indexFixture) interrupt(prefix string, step func()) {
	f.kv.beforeCommit = func(t kvstore.Transaction) {
		if slices.ContainsFunc(t.Then, func(op kvstore.Op) bool { return strings.HasPrefix(op.Key, prefix) }) {
			f.kv.beforeCommit = nil
			step()
		}
	}
}

func (f *indexFixture) expect(when string, want ...string) {
	f.t.Helper()
	var got []string
	for stream, err := range f.index.Indexed(f.t.Context(), catalog.NameRange{Namespace: "logs"}, "") {
		f.must(err)
		got = append(got, stream.Name)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("%s, the index has %q, want %q", when, got, want)
	}
}

func (f *indexFixture) complete() bool {
	complete, err := f.index.Complete(f.t.Context())
	f.must(err)
	return complete
}

func TestTheQueueIndexFollowsQueuesAndStreams(t *testing.T) {
	f := newIndexFixture(t)
	a, b := create(t, f.c, "a/1"), create(t, f.c, "b")
	create(t, f.c, "plain")
	queues := []meta.StreamName{f.addQueue(a, "x"), f.addQueue(a, "y")}
	f.addQueue(b, "x")
	for _, letters := range queues {
		f.expect("while both streams have a queue", "a/1", "b")
		_, err := f.c.Streams().Delete(t.Context(), letters, 0)
		f.must(err)
		f.must(f.index.Prune(t.Context(), a.Name))
	}
	f.expect("after the last queue of a/1 was deleted", "b")
	remove(t, f.c, "b")
	f.expect("after b was deleted")
	f.addQueue(b, "late")
	f.expect("after a queue was created on the deleted stream")
	f.interrupt("queue-streams/", func() { remove(t, f.c, "a/1") })
	f.addQueue(a, "racing")
	f.expect("after a stream was deleted during the creation of its queue")
}

func TestABuildFindsTheQueuesOfEarlierReleases(t *testing.T) {
	f := newIndexFixture(t)
	var want []string
	for i := range 1100 { // They need several reads and transactions.
		row := create(t, f.c, fmt.Sprintf("s/%04d", i))
		if i%4 == 3 {
			f.addQueue(row, "q")
			want = append(want, row.Name.Name)
		}
	}
	f.removeIndex()
	f.expect("before the build")
	f.interrupt("queue-streams/", func() { remove(t, f.c, want[0]) })
	f.must(f.index.Build(t.Context()))
	f.kv.rows = 0
	f.expect("after a build during which a stream was deleted", want[1:]...)
	if !f.complete() || f.kv.rows != len(want)-1 {
		t.Errorf("the index is complete: %t, and listing it read %d rows, want true and %d", f.complete(), f.kv.rows, len(want)-1)
	}
}

func TestAStreamThatReturnsDuringABuildIsIndexed(t *testing.T) {
	f := newIndexFixture(t)
	f.addQueue(create(t, f.c, "a"), "q")
	lost := catalog.StreamRow{Name: name("lost"), Incarnation: 7, Shards: 1, Created: 7, Request: "r"}
	f.addQueue(lost, "q")
	f.interrupt("queue-streams/", func() {
		shard := catalog.ShardRow{ID: lost.Shard(0), State: catalog.ShardCreated, Lineage: 1}
		f.must(f.c.Streams().Recreate(t.Context(), catalog.StreamShards{Stream: lost, Shards: []catalog.ShardRow{shard}}))
	})
	if err := f.index.Build(t.Context()); !errors.Is(err, meta.ErrConflict) || f.complete() {
		t.Fatalf("the build returned %v, want a conflict and an incomplete index", err)
	}
	f.must(f.index.Build(t.Context()))
	f.expect("after the second build", "a", "lost")
}
