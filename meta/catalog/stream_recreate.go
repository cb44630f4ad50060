package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Recreate writes the rows of a stream whose creation the catalog has lost. It can be repeated.
// Errors: meta.ErrExists if its name is taken or it is left out, and meta.ErrNotFound if it was deleted.
func (x Streams) Recreate(ctx context.Context, s StreamShards) error {
	name := s.Stream.Name
	return x.c.apply(ctx, "recreate stream "+name.String(), func() (kvstore.Transaction, error) {
		t, live, stone, err := x.c.LeftOutStreams().remove(ctx, LeftOut{Name: name, Incarnation: s.Stream.Incarnation})
		leftOut := len(t.Then) > 0
		switch {
		case err != nil, live == s.Stream.Incarnation:
			return kvstore.Transaction{}, err
		case stone.Covers(s.Stream.Incarnation):
			return t, meta.Errorf(meta.ErrNotFound, "stream %s cannot be recreated, because it was deleted", name)
		case live != 0, leftOut:
			return t, meta.Errorf(meta.ErrExists, "stream %s cannot be recreated, because its name is taken", name)
		}
		return x.add(ctx, t, s)
	})
}

// add extends a transaction by the rows of a stream, and by its namespace if that is missing.
func (x Streams) add(ctx context.Context, t kvstore.Transaction, s StreamShards) (kvstore.Transaction, error) {
	ns, err := x.c.Namespace(ctx, s.Stream.Name.Namespace)
	if isNotFound(err) {
		ns, err = NamespaceRow{Name: s.Stream.Name.Namespace, Created: s.Stream.Created}, nil
		t.Then = append(t.Then, kvstore.Op{Key: namespaceKey(ns.Name), Value: encodeNamespace(ns)})
	}
	if err != nil {
		return t, err
	}
	purges, err := x.c.Feeds().keepPurgesFor(ctx, StreamRow{}, s.Stream)
	if err != nil {
		return t, err
	}
	t.Then = append(t.Then, purges.Then...)
	feeds, err := x.c.Feeds().adopt(ctx, s.Stream)
	t.Then = append(t.Then, feeds...)
	t.Then = append(t.Then, indexUndeleted(s.Stream)...)
	t.If = append(t.If, kvstore.Unchanged(namespaceKey(ns.Name), ns.Revision, encodeNamespace(ns))...)
	t.Then = append(t.Then, kvstore.Op{Key: streamKey(s.Stream.Name), Value: EncodeStream(s.Stream)})
	t.Then = append(t.Then, forgetCounts(ns.Name)...)
	t.Then = append(t.Then, kvstore.Op{Key: keyQueueIndex, Delete: true}) // The stream may have queues; see [QueueIndex].
	t.Then = append(t.Then, firstDeadline(s.Stream, 0)...)
	for _, row := range s.Shards {
		t.Then = append(t.Then, rewrite(nil, &row, false)...)
	}
	for _, kv := range basesOf(s) {
		t.Then = append(t.Then, pending(kvstore.Op{Key: kv.Key, Value: kv.Value}))
	}
	return t, err
}
