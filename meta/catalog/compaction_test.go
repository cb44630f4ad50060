package catalog_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestACompactedStreamInheritsNoRetention(t *testing.T) {
	namespace := catalog.StreamConfig{RetentionAge: time.Hour, RetentionBytes: 1 << 30, SegmentAge: time.Minute}
	server := catalog.StreamConfig{RetentionRecords: 5}
	for _, own := range []time.Duration{0, 48 * time.Hour} {
		got := catalog.StreamConfig{Compact: true, RetentionAge: own}.Over(namespace).Over(server)
		want := catalog.StreamConfig{
			Compact: true, RetentionAge: own, SegmentAge: time.Minute,
			CompactionLag: 10 * time.Minute, DeleteRetention: 24 * time.Hour, IndexBytes: 256 << 20,
		}
		if !got.Equal(want) {
			t.Errorf("effective settings = %+v, want %+v", got, want)
		}
	}
}

func TestCompactionIsFixed(t *testing.T) {
	ctx, c := t.Context(), reopen(t, releasedStore(t), catalog.Options{})
	if _, err := c.Namespaces().Create(ctx, "n", catalog.NamespaceConfig{}, ""); err != nil {
		t.Fatal(err)
	}
	compacted := catalog.StreamConfig{Compact: true}
	table, plain := catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: "t"}, Config: compacted}, catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: "s"}}
	for _, want := range []catalog.CreateStream{table, plain} {
		if _, _, err := c.Streams().Create(ctx, want); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Streams().Update(ctx, want.Name, catalog.StreamConfig{Compact: !want.Config.Compact}, 0); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("switching compaction of %s: error = %v, want invalid", want.Name, err)
		}
	}
	if _, err := c.Streams().Update(ctx, plain.Name, catalog.StreamConfig{CompactionLag: time.Hour}, 0); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("a compaction lag on a plain stream: error = %v, want invalid", err)
	}
	if _, err := c.Namespaces().Create(ctx, "m", catalog.NamespaceConfig{Defaults: compacted}, ""); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("compaction as a namespace's default: error = %v, want invalid", err)
	}
}

func TestImportingTheGoldenCompactedStream(t *testing.T) {
	golden, err := os.ReadFile("testdata/level-2/compacted_stream.json")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.TrimSpace(string(golden))
	row, err := catalog.DecodeStream([]byte(text))
	want := catalog.StreamConfig{Compact: true, CompactionLag: time.Minute, DeleteRetention: time.Hour, IndexBytes: 1 << 20}
	if err != nil || !row.Config.Equal(want) || string(catalog.EncodeStream(row)) != text {
		t.Fatalf("golden row = %s (error %v), want %s", catalog.EncodeStream(row), err, text)
	}
	kv := releasedStore(t)
	c, e := reopen(t, kv, catalog.Options{}), catalog.Export{Streams: []catalog.StreamRow{row}}
	if err := errors.Join(c.Restore().Import(t.Context(), e), c.Restore().Import(t.Context(), e)); err != nil {
		t.Fatal(err)
	}
}
