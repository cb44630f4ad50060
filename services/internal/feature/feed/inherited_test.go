package feed

import (
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestSourceSkipsWhatItsEarlierLineagesHaveCopied(t *testing.T) {
	const feedLineage, floor, tail, position = 9, 100, 200, 2
	// Lineage 1 was cut at offset 5, and lineage 2 at offset 8.
	history := meta.Timeline{Lineage: 3, Forks: []meta.Fork{{Lineage: 1, Next: 5}, {Lineage: 2, Next: 8}}}
	for name, c := range map[string]struct {
		has    map[meta.Lineage]meta.Offset
		stable meta.Offset
		want   meta.Offset
	}{
		"no copies":                 {nil, 10, position},
		"copies before a cut":       {map[meta.Lineage]meta.Offset{1: 4}, 10, 4},
		"copies of lost records":    {map[meta.Lineage]meta.Offset{1: 7}, 10, 5},
		"copies in two lineages":    {map[meta.Lineage]meta.Offset{1: 7, 2: 6}, 10, 6},
		"copies of another leader":  {map[meta.Lineage]meta.Offset{1: 4, 3: 9}, 10, 9},
		"an open transaction":       {map[meta.Lineage]meta.Offset{2: 8}, 3, 3},
		"copies of another lineage": {map[meta.Lineage]meta.Offset{7: 9}, 10, position},
	} {
		t.Run(name, func(t *testing.T) {
			p, x := progressFrom(Position{Next: position, Lineage: feedLineage, Archived: floor, Floor: floor}, false), newIndex(feedLineage, tail)
			ask := func() bool {
				q := p.inquire(meta.ShardID{}, history, c.stable, 0)
				next, _ := x.judgeAll(q.parts, 0, new(Missed))
				return p.inherit(&q, &Reply{End: End{Lineage: feedLineage, Tail: x.tail}, Next: next, Indexed: x.first})
			}
			if ask() || x.wanted != floor {
				t.Fatalf("the source went on before the index was extended, or the index wants offset %d instead of %d", x.wanted, floor)
			}
			found := map[Source]indexed{}
			for lineage, next := range c.has {
				found[Source{Lineage: lineage}] = indexed{next: next, at: tail}
			}
			x.extend(floor, found)
			if !ask() || p.copied.next != c.want {
				t.Errorf("the source continues at %d, want %d", p.copied.next, c.want)
			}
			if len(x.sources) != len(c.has) {
				t.Errorf("the inquiry has changed the index to %v", x.sources)
			}
		})
	}
}
