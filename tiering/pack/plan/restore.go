package plan

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Choose returns the mark from which a restore continues a shard, given its entries and the marks
// of its stored manifests, both in any order. That is the newest mark of the highest lineage or,
// if that lineage has only a cut, the mark that the cut continues. It is zero if the shard is empty.
func Choose(entries []pack.Entry, stored ...pack.MarkID) pack.MarkID {
	return choose(entries, stored, 0)
}

func choose(entries []pack.Entry, stored []pack.MarkID, off mutation) pack.MarkID {
	var newest, chosen pack.MarkID
	for i := range entries {
		e := &entries[i]
		if e.ID().Compare(newest) <= 0 || e.IsCut() && off == chooseIgnoresCuts {
			continue
		}
		if newest, chosen = e.ID(), e.ID(); e.IsCut() {
			chosen = e.Parent
		}
	}
	for _, id := range stored {
		if id.Compare(newest) > 0 {
			newest, chosen = id, id
		}
	}
	return chosen
}

// State returns a slice that has the state of a mark. It returns nil if the mark has a stored
// manifest instead, or is lost.
func State(entries []pack.Entry, id pack.MarkID) *pack.Entry {
	for i := range entries {
		if e := &entries[i]; e.ID() == id && !e.Stateless {
			return e
		}
	}
	return nil
}

// Gaps returns the parts of a range of a lineage's history that none of a shard's entries provides.
// A restore checks each packed range of the chosen mark, from the mark's start offset on.
func Gaps(entries []pack.Entry, lineage meta.Lineage, r Range) []Range {
	var missing offsets
	missing.add(r)
	for _, x := range pack.Resolve(entries, lineage, r.First, r.Next) {
		missing.remove(Range{x.First, x.Next})
	}
	return missing
}
