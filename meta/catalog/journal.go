package catalog

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// The journal is a copy, in the bucket, of the rows that a restore needs. A transaction that changes
// such a row also writes it under dirPending. An entry of the journal has all pending rows of one
// revision, or is a checkpoint and has all rows. Every change up to the head's revision is in an
// entry, and every later one is pending.
const (
	dirPending     = "journal/pending/" // An empty value stands for a delete.
	keyJournalHead = "journal/head"

	recoveryLevel uint16 = 3
)

// journalDirs have the rows of a checkpoint, apart from those of tokens, streams and shards.
var journalDirs = [...]string{keyCluster, keyLevel, dirFeatures, dirNamespaces, dirQuotas, dirTombstones, dirRecovery}

// JournalWriter turns the pending changes into entries of the journal, and records how far that has got. [Journal] reads them.
type JournalWriter struct{ c *Catalog }

// commitJournaled is commit for a transaction whose changes must reach the journal.
func (c *Catalog) commitJournaled(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	return c.commit(ctx, withPending(t))
}

// withPending adds the pending rows for the journal to a transaction.
func withPending(t kvstore.Transaction) kvstore.Transaction {
	ops := slices.Clip(t.Then)
	for _, op := range t.Then {
		within := func(dir string) bool { return strings.HasPrefix(op.Key, dir) }
		// The tombstone stands for the delete of a stream.
		if slices.ContainsFunc(journalDirs[:], within) || within(dirStreams) && !op.Delete {
			ops = append(ops, pending(op))
		}
	}
	return kvstore.Transaction{If: t.If, Then: ops}
}

// needsCheckpoint reports whether a pending row is the format level. Only a checkpoint records that, so a journal
// has all rows that its level calls for.
func needsCheckpoint(kv kvstore.KeyValue) bool { return kv.Key == dirPending+keyLevel }

func pending(op kvstore.Op) kvstore.Op { return kvstore.Op{Key: dirPending + op.Key, Value: op.Value} }

// AddStream makes the rows of a finished undelete pending. It can be repeated.
func (x JournalWriter) AddStream(ctx context.Context, n meta.StreamName) error {
	return x.c.apply(ctx, "record stream "+n.String(), func() (t kvstore.Transaction, err error) {
		var s StreamShards
		if s.Stream, err = x.c.Stream(ctx, n); err == nil {
			s.Shards, err = x.c.Shards().Of(ctx, s.Stream)
		}
		if isNotFound(err) {
			return t, nil
		}
		t.If = kvstore.Unchanged(streamKey(n), s.Stream.Revision, EncodeStream(s.Stream))
		for _, kv := range journalRows(s) {
			t.Then = append(t.Then, pending(kvstore.Op{Key: kv.Key, Value: kv.Value}))
		}
		return t, err
	})
}

// JournalHead says how far the journal in the bucket has got. It is zero before the first checkpoint.
type JournalHead struct {
	Revision   meta.Revision `json:"revision"`   // of the newest entry
	Checkpoint meta.Revision `json:"checkpoint"` // of the newest checkpoint
	Rows       uint64        `json:"rows"`       // how many rows it has
	Entries    uint64        `json:"entries"`    // how many entries follow it
}

// JournalEntry is an entry that is to be stored.
type JournalEntry struct {
	// It has the changes after the revision After, up to Revision. After is 0 in a checkpoint.
	After, Revision meta.Revision
	// Rows are for [Journal.Apply]. A pair with an error is the last.
	Rows iter.Seq2[kvstore.KeyValue, error]
}

// Head returns the head, and reports whether any change is pending.
func (x JournalWriter) Head(ctx context.Context) (head JournalHead, behind bool, err error) {
	page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirPending, Limit: 1})
	if err == nil {
		head, _, err = getRow[JournalHead](ctx, x.c, keyJournalHead)
	}
	return head, len(page.Items) > 0, err
}

// Write passes the next entry to store, unless there is nothing to write. After it has returned
// nil, the journal has every change that preceded the call. Any number of brokers may call it at once.
func (x JournalWriter) Write(ctx context.Context, checkpoint bool, store func(JournalEntry) error) error {
	return x.write(ctx, checkpoint, 0, store)
}

// Extend is [JournalWriter.Write] that also writes an entry without rows, unless the journal
// already reaches a revision. Such an entry shows how far the catalog has got.
func (x JournalWriter) Extend(ctx context.Context, reach meta.Revision, store func(JournalEntry) error) error {
	return x.write(ctx, false, reach, store)
}

func (x JournalWriter) write(ctx context.Context, checkpoint bool, reach meta.Revision, store func(JournalEntry) error) error {
	changes, at, err := readAll(ctx, x.c.kv, dirPending)
	if err != nil {
		return err
	}
	head, _, err := getRow[JournalHead](ctx, x.c, keyJournalHead)
	if err != nil {
		return err
	}
	unsaved := slices.DeleteFunc(slices.Clone(changes), func(kv kvstore.KeyValue) bool { return kv.Mod <= head.Revision })
	var rows uint64
	switch {
	case checkpoint || head.Checkpoint == 0 || slices.ContainsFunc(unsaved, needsCheckpoint):
		err = store(JournalEntry{Revision: at, Rows: x.checkpointRows(ctx, at, &rows)})
	case len(unsaved) > 0, head.Revision < min(reach, at):
		err = store(JournalEntry{After: head.Revision, Revision: at, Rows: pendingRows(unsaved)})
	default:
		return x.clearPending(ctx, changes)
	}
	if err == nil {
		err = x.advance(ctx, at, rows)
	}
	if err != nil {
		return err
	}
	return x.clearPending(ctx, changes)
}

func pendingRows(changes []kvstore.KeyValue) iter.Seq2[kvstore.KeyValue, error] {
	return func(yield func(kvstore.KeyValue, error) bool) {
		for _, kv := range changes {
			if !yield(kvstore.KeyValue{Key: kv.Key[len(dirPending):], Value: kv.Value}, nil) {
				return
			}
		}
	}
}

// checkpointRows yields and counts all rows at a revision.
func (x JournalWriter) checkpointRows(ctx context.Context, at meta.Revision, count *uint64) iter.Seq2[kvstore.KeyValue, error] {
	return func(yield func(kvstore.KeyValue, error) bool) {
		emit := func(rows []kvstore.KeyValue, err error) bool {
			if err != nil {
				yield(kvstore.KeyValue{}, err)
				return false
			}
			*count += uint64(len(rows))
			return !slices.ContainsFunc(rows, func(kv kvstore.KeyValue) bool { return !yield(kv, nil) })
		}
		for _, dir := range append(journalDirs[:], dirTokens) {
			for r := (kvstore.RangeRequest{Prefix: dir, Revision: at}); ; {
				page, err := x.c.kv.Range(ctx, r)
				if !emit(page.Items, err) {
					return
				}
				if !page.More {
					break
				}
				r.After = page.Items[len(page.Items)-1].Key
			}
		}
		for s, err := range x.c.Streams().Each(ctx, at) {
			if !emit(journalRows(s), err) {
				return
			}
		}
	}
}

// advance records a stored entry, which is a checkpoint if checkpointRows is not 0.
func (x JournalWriter) advance(ctx context.Context, at meta.Revision, checkpointRows uint64) error {
	return x.c.apply(ctx, "advance the journal", func() (kvstore.Transaction, error) {
		head, same, err := getRow[JournalHead](ctx, x.c, keyJournalHead)
		head.Revision = max(head.Revision, at)
		head.Entries++
		if checkpointRows > 0 && at > head.Checkpoint {
			head = JournalHead{Revision: head.Revision, Checkpoint: at, Rows: checkpointRows}
		}
		return kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(keyJournalHead, head)}}, err
	})
}

// clearPending deletes the pending rows that have not changed since they were read.
func (x JournalWriter) clearPending(ctx context.Context, changes []kvstore.KeyValue) error {
	for some := range slices.Chunk(changes, kvstore.MaxOps/2) {
		for range 3 { // Rows that stay are deleted after the next entry.
			var t kvstore.Transaction
			for _, kv := range some {
				t.If = append(t.If, kvstore.Compare{Kind: kvstore.CompareMod, Key: kv.Key, Revision: kv.Mod})
				t.Then = append(t.Then, kvstore.Op{Key: kv.Key, Delete: true})
			}
			r, err := x.c.commit(ctx, t)
			if err != nil {
				return err
			}
			some = slices.DeleteFunc(some, func(kv kvstore.KeyValue) bool { return r.Found[kv.Key].Mod != kv.Mod })
			if r.Applied || len(some) == 0 {
				break
			}
		}
	}
	return nil
}
