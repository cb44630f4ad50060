package catalog

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

var (
	sampleRoot  = PackRoot{Generation: 3, Number: 17, Upload: "packs/root-upload"}
	sampleCut   = PackCut{Shard: shardA, Lineage: meta.NewLineage(3, 1), Continues: Base{Through: 40, Lineage: meta.NewLineage(3, 0), Mark: 41, Next: 100}}
	samplePurge = PackPurge{Purge: Purge{Stream: shardA.Stream, Incarnation: shardA.Incarnation, Whole: true}, Since: 1_700_000_000_000_000}
)

func TestU3_GoldenPackRows(t *testing.T) {
	root, err := decodePackRoot(kvstore.KeyValue{Key: keyPackRoot, Value: golden.File(t, 2, "pack_root.json", encodePackRoot(sampleRoot))})
	if err != nil || root != sampleRoot {
		t.Errorf("root = %+v, %v; want %+v", root, err, sampleRoot)
	}
	cut, err := decodePackCut(kvstore.KeyValue{Key: sampleCut.key(), Value: golden.File(t, 2, "pack_cut.json", encodePackCut(sampleCut))})
	if err != nil || cut != sampleCut {
		t.Errorf("cut = %+v, %v; want %+v", cut, err, sampleCut)
	}
	purge, err := decodePackPurge(kvstore.KeyValue{Key: packPurgeKey(samplePurge.Purge), Value: golden.File(t, 2, "pack_purge.json", encodePackPurge(samplePurge))})
	if err != nil || purge != samplePurge {
		t.Errorf("purge = %+v, %v; want %+v", purge, err, samplePurge)
	}
}

func FuzzDecodePackRows(f *testing.F) {
	f.Add(encodePackRoot(sampleRoot))
	f.Add(encodePackCut(sampleCut))
	f.Add(encodePackPurge(samplePurge))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodePackRoot(kvstore.KeyValue{Key: keyPackRoot, Value: b}); err == nil && !bytes.Equal(encodePackRoot(r), b) {
			t.Errorf("root %q is encoded as %q", b, encodePackRoot(r))
		}
		if c, err := decodePackCut(kvstore.KeyValue{Key: sampleCut.key(), Value: b}); err == nil && !bytes.Equal(encodePackCut(c), b) {
			t.Errorf("cut %q is encoded as %q", b, encodePackCut(c))
		}
		if p, err := decodePackPurge(kvstore.KeyValue{Key: packPurgeKey(samplePurge.Purge), Value: b}); err == nil && !bytes.Equal(encodePackPurge(p), b) {
			t.Errorf("purge %q is encoded as %q", b, encodePackPurge(p))
		}
	})
}
