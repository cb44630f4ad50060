package repack

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

func TestALargeIndexIsStoredAndLoadedInPieces(t *testing.T) {
	inWorld(t, func(w *world) {
		key, err := w.leader.NewPackKey(pack.Rewritten, 1)
		w.must(err)
		entries, shared := make([]pack.Entry, 3*entriesAtOnce), []*pack.Entry(nil)
		for i := range entries {
			id := meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: fmt.Sprintf("s%06d", i/7)}, Incarnation: 1}
			mark := meta.LSN(i + 1)
			entries[i] = pack.Entry{Pack: key, At: int64(i + 1000), Header: pack.Header{
				Shard: id, Lineage: meta.NewLineage(1, 0), FirstMark: mark, Mark: mark, Epoch: 1, Level: 1, FirstLSN: 1, NextLSN: 1, Stateless: true,
			}}
			shared = append(shared, &entries[i])
		}
		r := &round{Compactor: w.start().Compactor}
		r.root = &pack.Root{}
		r.root.Parts, err = r.putParts(w.Context(), shared)
		w.must(err)
		want := pack.Split(entries, pack.PartSize)
		if len(r.root.Parts) != len(want) || len(want) <= partsAtOnce {
			w.Fatalf("the index has %d parts, want %d, and more than %d", len(r.root.Parts), len(want), partsAtOnce)
		}

		w.must(w.bucket.Delete(w.Context(), []string{r.root.Parts[1].Key.String()}))
		want[1] = nil
		x, failures, err := r.loadParts(w.Context())
		w.must(err)
		for i := range want {
			if !slices.EqualFunc(x.parts[i], want[i], sameSlice) || (failures[i] != nil) != (i == 1) {
				w.Errorf("part %d has %d entries and the error %v, want the %d that were stored", i, len(x.parts[i]), failures[i], len(want[i]))
			}
		}
		if !slices.EqualFunc(x.entries, slices.Concat(want...), sameSlice) {
			w.Error("the index differs from its readable parts")
		}
	})
}
