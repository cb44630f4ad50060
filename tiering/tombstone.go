package tiering

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// Tombstones writes and reads the objects that say that an incarnation is deleted. It remembers
// which of them it has secured, so that a purge need not read them again. It is safe for concurrent use.
type Tombstones struct {
	client *client
	bucket bucket.Bucket

	mu     sync.Mutex // never held over a request
	proofs map[meta.Tombstone]*tombstoneProof
}

// Put stores the object of one deleted incarnation. Twice is harmless.
func (ts *Tombstones) Put(ctx context.Context, t meta.Tombstone) error {
	b, err := encodeTombstone(t)
	if err != nil {
		return err
	}
	return ts.client.PutSmall(ctx, tombstoneKey(t.Stream, t.Through), b)
}

// All lists the tombstone objects of the prefix, several for a name that
// was deleted several times, lowest first. The tombstones in files follow. A pair with an error is the last.
func (ts *Tombstones) All(ctx context.Context) iter.Seq2[meta.Tombstone, error] {
	return func(yield func(meta.Tombstone, error) bool) { ts.each(ctx, yield) }
}

// each yields the single tombstones, and then those in files.
func (ts *Tombstones) each(ctx context.Context, yield func(meta.Tombstone, error) bool) {
	for t, err := range ts.list(ctx, tombstoneFolder) {
		if !yield(t, err) || err != nil {
			return
		}
	}
	stopped := false
	lost, err := TombstoneScan{
		Omit: func(TombstoneFile) bool { return stopped },
		Visit: func(set *TombstoneSet) error {
			stopped = stopped || slices.ContainsFunc(set.Tombstones, func(t meta.Tombstone) bool { return !yield(t, nil) })
			return nil
		},
	}.run(ctx, bucketReader{ts.bucket})
	if len(lost) > 0 {
		err = meta.Errorf(meta.ErrCorrupt, "%s", lost[0].Loss())
	}
	if err != nil && !stopped {
		yield(meta.Tombstone{}, err)
	}
}

func (ts *Tombstones) list(ctx context.Context, prefix string) iter.Seq2[meta.Tombstone, error] {
	return func(yield func(meta.Tombstone, error) bool) {
		for info, err := range ts.bucket.List(ctx, prefix, "") {
			if err != nil {
				yield(meta.Tombstone{}, err)
				return
			}
			t, err := parseTombstoneKey(info.Key)
			if err != nil {
				continue
			}
			if !yield(t, nil) {
				return
			}
		}
	}
}

// covers returns the lowest tombstone object that covers an incarnation.
func (ts *Tombstones) covers(ctx context.Context, stream meta.StreamName, inc meta.Incarnation) (bool, error) {
	for t, err := range ts.list(ctx, tombstoneFolder+streamPath(stream)+"/") {
		if err != nil {
			return false, err
		}
		if t.Covers(inc) {
			b, err := ts.client.load(ctx, tombstoneKey(t.Stream, t.Through))
			if err != nil {
				return false, err
			}
			got, err := decodeTombstone(b)
			return err == nil && got == t, err
		}
	}
	return false, nil
}

type tombstoneText struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	Through   hexNumber `json:"deleted_through"`
}

func encodeTombstone(t meta.Tombstone) ([]byte, error) {
	if err := t.Stream.Validate(); err != nil {
		return nil, err
	}
	return encodeDocument(tombstoneMagic, &tombstoneText{t.Stream.Namespace, t.Stream.Name, hexNumber(t.Through)})
}

func decodeTombstone(b []byte) (meta.Tombstone, error) {
	var t tombstoneText
	if err := decodeDocument(tombstoneMagic, b, &t); err != nil {
		return meta.Tombstone{}, err
	}
	out := meta.Tombstone{Stream: meta.StreamName{Namespace: t.Namespace, Name: t.Name}, Through: meta.Incarnation(t.Through)}
	if err := out.Stream.Validate(); err != nil {
		return meta.Tombstone{}, meta.Errorf(meta.ErrCorrupt, "tombstone: %w", err)
	}
	return out, nil
}
