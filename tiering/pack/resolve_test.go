package pack

import (
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/meta"
)

// Each lineage continues a random mark of any earlier one. The model records, for each offset of
// each lineage, which lineage wrote it.
//
// Rows: S10, S13
func TestResolveNeverReturnsDiscardedRecords(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		writers := map[meta.Lineage][]meta.Lineage{}
		var entries []Entry
		for lineage := meta.Lineage(1); lineage <= 4; lineage++ {
			var parent MarkID
			var history []meta.Lineage
			if len(entries) > 0 {
				if base := entries[random.IntN(len(entries))]; !base.IsCut() {
					parent, history = base.ID(), append(history, writers[base.Lineage][:base.NextOffset]...)
				}
			}
			marks := random.IntN(4)
			if marks == 0 || random.IntN(2) == 0 {
				entries = append(entries, Entry{Header: Cut(shardNamed("a"), lineage, parent, meta.Offset(len(history)))})
			}
			for range marks {
				h := Header{Lineage: lineage, Mark: parent.Mark + 1, Parent: parent, FirstOffset: meta.Offset(len(history))}
				for range random.IntN(4) {
					history = append(history, lineage)
				}
				h.NextOffset, parent = meta.Offset(len(history)), h.ID()
				entries = append(entries, Entry{Header: h})
			}
			writers[lineage] = history
		}
		var some []Entry // with omissions and duplicates
		for _, e := range entries {
			for range random.IntN(3) {
				some = append(some, e)
			}
		}
		random.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })

		for lineage, history := range writers {
			end := meta.Offset(len(history))
			if from, to := Gap(Resolve(entries, lineage, 0, end), 0, end); from != to {
				t.Fatalf("seed %d, lineage %d: offsets [%d, %d) are missing although all slices are there", seed, lineage, from, to)
			}
			for _, known := range [][]Entry{entries, some} {
				at, covered := meta.Offset(0), meta.Offset(0)
				extents := Resolve(known, lineage, 0, end)
				for _, x := range extents {
					for o := x.First; o < x.Next; o++ {
						if o < at || o < x.FirstOffset || o >= x.NextOffset || x.Lineage != history[o] {
							t.Fatalf("seed %d, lineage %d: offset %d comes from %+v, want it once, from lineage %d", seed, lineage, o, x.Header, history[o])
						}
					}
					at, covered = x.Next, covered+x.Next-x.First
				}
				if from, to := Gap(extents, 0, end); (from == to) != (covered == end) {
					t.Fatalf("seed %d, lineage %d: gap = [%d, %d) with %d of %d offsets covered", seed, lineage, from, to, covered, end)
				}
			}
		}
	}
}

func TestTheFirstSliceOfALineageOverridesItsCut(t *testing.T) {
	h := headerOf("a", 4, 8)
	h.Lineage = secondLineage
	first := must(NewSlice(h, walk(batchAt(4, 0), batchAt(5, 0), batchAt(6, 0), batchAt(7, 0)), nil))
	entries := []Entry{first.Entry, sliceOf("a", 0, 8, 0).Entry, {Header: Cut(h.Shard, secondLineage, MarkID{firstLineage, 21}, 2)}}
	if got := Resolve(entries, secondLineage, 0, 8); len(got) != 2 || got[0].Next != 4 || got[1].First != 4 || got[1].Lineage != secondLineage {
		t.Errorf("extents = %+v, want the offsets below 4 from the first lineage and the others from the second", got)
	}

	// A reader with an outdated start offset must not get the first lineage's offsets 4 and 5.
	entries[0] = must(Join([]*Slice{first}, 6, true)).Entry
	if from, to := Gap(Resolve(entries, secondLineage, 4, 8), 4, 8); from != 4 || to != 6 {
		t.Errorf("gap after dropping trimmed records = [%d, %d), want [4, 6)", from, to)
	}
}
