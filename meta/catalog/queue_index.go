package catalog

import (
	"context"
	"iter"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	dirQueueStreams = "queue-streams/"
	keyQueueIndex   = "queue-index"

	// The values of keyQueueIndex.
	queueIndexBuilding, queueIndexComplete = "building", "complete"

	queueIndexRead = 1000 // The number of rows in one read.
)

// QueueIndex finds the streams that have queues. Each queue has a [meta.DeadLetterStream], but the name of that has only
// a hash of its source's name. The index therefore has a row for each source:
//
//   - The transaction that creates a dead-letter stream writes the row; see [CreateStream.QueueOf].
//   - The transaction that deletes the source removes it, and so does [QueueIndex.Prune] after the last queue.
//   - A row may remain for a stream that no longer has a queue, but never for one that does not exist.
//
// The index is derived from other rows, so snapshots and the journal lack it. It counts as complete only once
// [QueueIndex.Build] has run after an upgrade, a restore, or the return of a stream from the bucket.
type QueueIndex struct{ c *Catalog }

// QueueCandidate is a stream that a search for queues has examined.
type QueueCandidate struct {
	Name     string // Without the namespace.
	HasQueue bool
}

func queueStreamKey(n meta.StreamName) string { return dirQueueStreams + n.Escaped() }

func queueStreamRow(n meta.StreamName) kvstore.Op {
	return kvstore.Op{Key: queueStreamKey(n), Value: encodeNumber(0)}
}

// deadLettersOf returns the prefix of the keys of the dead-letter streams of all incarnations of a stream.
func deadLettersOf(source meta.StreamName) string {
	return streamKey(meta.InternalStreamOf(source, "dead/"))
}

// Complete reports whether the index has every stream with a queue.
func (x QueueIndex) Complete(ctx context.Context) (bool, error) {
	state, _, _, err := x.c.kv.Get(ctx, keyQueueIndex)
	return string(state.Value) == queueIndexComplete, err
}

// Indexed yields the streams of a range that the index has and that follow the name after, in the order of
// [Streams.List]. A pair with an error is the last.
func (x QueueIndex) Indexed(ctx context.Context, r NameRange, after string) iter.Seq2[QueueCandidate, error] {
	return func(yield func(QueueCandidate, error) bool) {
		for name, err := range x.names(ctx, dirQueueStreams, r, after) {
			if !yield(QueueCandidate{Name: name.Name, HasQueue: true}, err) {
				return
			}
		}
	}
}

// Search is [QueueIndex.Indexed] without the index. Unless the namespace has no queue, it reads and yields every
// stream of the range, so that the caller can pause among streams that have none.
func (x QueueIndex) Search(ctx context.Context, r NameRange, after string) iter.Seq2[QueueCandidate, error] {
	return func(yield func(QueueCandidate, error) bool) {
		sources, err := x.hashedSources(ctx, r.Namespace)
		if err != nil {
			yield(QueueCandidate{}, err)
			return
		}
		if len(sources) == 0 {
			return
		}
		for name, err := range x.names(ctx, dirStreams, r, after) {
			if !yield(QueueCandidate{Name: name.Name, HasQueue: sources[meta.InternalPrefixOf(name)]}, err) {
				return
			}
		}
	}
}

// hashedSources returns [meta.InternalPrefixOf] each stream of a namespace that has a dead-letter stream.
func (x QueueIndex) hashedSources(ctx context.Context, namespace string) (map[string]bool, error) {
	sources := map[string]bool{}
	internal := NameRange{Namespace: meta.InternalNamespace, Prefix: meta.InternalPrefixOf(meta.StreamName{Namespace: namespace})}
	for name, err := range x.names(ctx, dirStreams, internal, "") {
		if err != nil {
			return nil, err
		}
		if source, _, ok := strings.Cut(name.Name, "/dead/"); ok {
			sources[source+"/"] = true
		}
	}
	return sources, nil
}

// names yields the names in the keys of a folder. A pair with an error is the last.
func (x QueueIndex) names(ctx context.Context, dir string, r NameRange, after string) iter.Seq2[meta.StreamName, error] {
	return func(yield func(meta.StreamName, error) bool) {
		cursor := dir + r.Namespace + "/" + escape(after)
		for more := true; more; {
			page, err := r.read(ctx, x.c.kv, dir, cursor, queueIndexRead)
			if err != nil {
				yield(meta.StreamName{}, err)
				return
			}
			for _, row := range page.Items {
				name, err := meta.UnescapeStreamName(strings.TrimPrefix(row.Key, dir))
				if err != nil {
					yield(meta.StreamName{}, corrupt(row, err))
					return
				}
				if !yield(name, nil) {
					return
				}
				cursor = row.Key
			}
			more = page.More
		}
	}
}

// add returns the part of a dead-letter stream's creation that indexes its source. The source may be zero.
func (x QueueIndex) add(ctx context.Context, source meta.StreamName) (kvstore.Transaction, error) {
	if source == (meta.StreamName{}) {
		return kvstore.Transaction{}, nil
	}
	key := streamKey(source)
	_, found, _, err := x.c.kv.Get(ctx, key)
	if err != nil {
		return kvstore.Transaction{}, err
	}
	if !found {
		return kvstore.Transaction{If: kvstore.Unchanged(key, 0, nil)}, nil
	}
	return addQueueStreams([]meta.StreamName{source}), nil
}

// addQueueStreams returns a transaction that indexes streams if all of them exist.
func addQueueStreams(names []meta.StreamName) (t kvstore.Transaction) {
	for _, name := range names {
		t.If = append(t.If, kvstore.Compare{Kind: kvstore.ComparePresent, Key: streamKey(name)})
		t.Then = append(t.Then, queueStreamRow(name))
	}
	return t
}

// Prune removes a stream from the index unless it has a dead-letter stream.
func (x QueueIndex) Prune(ctx context.Context, source meta.StreamName) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareEmpty, Key: deadLettersOf(source)}},
		Then: []kvstore.Op{{Key: queueStreamKey(source), Delete: true}},
	})
	return err
}
