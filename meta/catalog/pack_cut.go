package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Cuts have keys of their own, because a broker that restarts can abandon more shards between
// two rounds than one row holds.
const (
	dirPackCuts     = "packs/cuts/"     // packs/cuts/SHARD/LINEAGE: a packCutWire
	keyPackCutAdded = "packs/cut-added" // rewritten with every new cut
)

// PackCut says which mark a new lineage of a shard continues. An abandon writes it, and the
// compactor moves it into the index of packs.
type PackCut struct {
	Shard     meta.ShardID
	Lineage   meta.Lineage // the new one
	Continues Base         // zero if the lineage begins empty
}

type packCutWire struct {
	Level     uint16       `json:"level"`
	Shard     string       `json:"shard"` // meta.ShardID.Key
	Lineage   meta.Lineage `json:"lineage"`
	Continues baseWire     `json:"continues"`
}

func (c PackCut) key() string { return dirPackCuts + c.Shard.Key() + "/" + meta.Hex(c.Lineage) }

func encodePackCut(c PackCut) []byte {
	return encode(packCutWire{packLevel, c.Shard.Key(), c.Lineage, baseWire(c.Continues)})
}

func decodePackCut(kv kvstore.KeyValue) (PackCut, error) {
	w, err := decode(kv, packLevel, func(w *packCutWire) uint16 { return w.Level })
	if err != nil {
		return PackCut{}, err
	}
	cut := PackCut{Lineage: w.Lineage, Continues: Base(w.Continues)}
	if cut.Shard, err = parseShardKey(w.Shard); err != nil {
		return PackCut{}, corrupt(kv, err)
	}
	if w.Level != packLevel || cut.Continues.Lineage >= cut.Lineage {
		return PackCut{}, corrupt(kv, errors.New("the level or the lineage is out of range"))
	}
	if cut.key() != kv.Key {
		return PackCut{}, misplaced(kv, "a cut of shard "+w.Shard)
	}
	return cut, nil
}

// Cuts lists the cuts that no root is known to hold yet.
func (x Packs) Cuts(ctx context.Context) (cuts []PackCut, err error) {
	items, _, err := readAll(ctx, x.c.kv, dirPackCuts)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&cuts, items[i], decodePackCut)
	}
	return cuts, err
}

// ClearCuts removes cuts that a published root holds, or does not need.
func (x Packs) ClearCuts(ctx context.Context, cuts []PackCut) error {
	for some := range slices.Chunk(cuts, kvstore.MaxOps/2) {
		var t kvstore.Transaction
		for _, cut := range some {
			t.Then = append(t.Then, kvstore.Op{Key: cut.key(), Delete: true})
		}
		if _, err := x.c.commit(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// withCut extends an abandon's transaction. It returns the catalog that also compares the
// root, and the operations that add the cut.
func (x Packs) withCut(next ShardRow, a Abandonment) (*Catalog, []kvstore.Op, error) {
	if a.Root == nil {
		return x.c, nil, nil
	}
	if a.Continues.Lineage >= next.Lineage {
		return nil, nil, meta.Invalidf("shard %s: lineage %s cannot continue a mark of lineage %s", next.ID, meta.Hex(next.Lineage), meta.Hex(a.Continues.Lineage))
	}
	guarded := *x.c
	guarded.given = slices.Concat(x.c.given, a.Root.unchanged())
	cut := PackCut{Shard: next.ID, Lineage: next.Lineage, Continues: a.Continues}
	return &guarded, []kvstore.Op{{Key: cut.key(), Value: encodePackCut(cut)}, {Key: keyPackCutAdded, Value: []byte(cut.key())}}, nil
}
