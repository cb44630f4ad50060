package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// queueIndexWrite is the number of rows in one transaction of a build.
const queueIndexWrite = 200

// Build completes the index, unless it is complete. It reads the names of all streams in the namespaces that have
// queues. Several brokers may run it at once. The error is meta.ErrConflict if the build has to be repeated.
func (x QueueIndex) Build(ctx context.Context) error {
	state, err := x.begin(ctx)
	if err != nil {
		return err
	}
	if string(state.Value) == queueIndexComplete {
		return nil
	}
	for after := ""; ; {
		namespaces, next, err := x.c.Namespaces().List(ctx, "", after, 0)
		if err != nil {
			return err
		}
		for _, namespace := range namespaces {
			if err := x.buildNamespace(ctx, namespace.Name); err != nil {
				return err
			}
		}
		if next == "" {
			break
		}
		after = next
	}
	// The return of a stream from the bucket deletes the state, because the search may have passed that stream.
	_, err = x.changeState(ctx, state, queueIndexComplete)
	return err
}

// begin returns the state of the index, and writes it if there is none.
func (x QueueIndex) begin(ctx context.Context) (kvstore.KeyValue, error) {
	state, found, _, err := x.c.kv.Get(ctx, keyQueueIndex)
	if err != nil {
		return kvstore.KeyValue{}, err
	}
	if found {
		return state, nil
	}
	return x.changeState(ctx, kvstore.KeyValue{}, queueIndexBuilding)
}

// changeState replaces the state that was read. It refuses during a restore, which imports streams without indexing them.
func (x QueueIndex) changeState(ctx context.Context, from kvstore.KeyValue, to string) (kvstore.KeyValue, error) {
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   slices.Concat(kvstore.Unchanged(keyQueueIndex, from.Mod, from.Value), kvstore.Unchanged(keyRestoring, 0, nil)),
		Then: []kvstore.Op{{Key: keyQueueIndex, Value: []byte(to)}},
	})
	if err != nil {
		return kvstore.KeyValue{}, err
	}
	if !r.Applied {
		return kvstore.KeyValue{}, meta.Errorf(meta.ErrConflict, "the index of queues was changed while it was being built")
	}
	return kvstore.KeyValue{Key: keyQueueIndex, Value: []byte(to), Mod: r.Revision}, nil
}

func (x QueueIndex) buildNamespace(ctx context.Context, namespace string) error {
	var found []meta.StreamName
	for stream, err := range x.Search(ctx, NameRange{Namespace: namespace}, "") {
		if err != nil {
			return err
		}
		if stream.HasQueue {
			found = append(found, meta.StreamName{Namespace: namespace, Name: stream.Name})
		}
	}
	for names := range slices.Chunk(found, queueIndexWrite) {
		if err := x.write(ctx, names); err != nil {
			return err
		}
	}
	return nil
}

// write indexes those of the streams that still exist.
func (x QueueIndex) write(ctx context.Context, names []meta.StreamName) error {
	return x.c.apply(ctx, "index the streams with queues", func() (kvstore.Transaction, error) {
		var existing []meta.StreamName
		for _, name := range names {
			_, found, _, err := x.c.kv.Get(ctx, streamKey(name))
			if err != nil {
				return kvstore.Transaction{}, err
			}
			if found {
				existing = append(existing, name)
			}
		}
		return addQueueStreams(existing), nil
	})
}
