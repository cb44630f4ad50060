package tiering

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
)

func TestSnapshotObjects(t *testing.T) {
	w := newWorld(t)
	ctx := t.Context()
	snap := &Snapshot{
		ID: meta.SnapshotID{Generation: 1, Number: 7, Token: 0xabc}, Cluster: w.s.opt.Cluster, Created: 5, Level: 1, Revision: 99, Streams: 3, Shards: 4,
		Missing: []MissingShard{{w.shard, "it has no quorum"}},
	}
	parts := []string{"settings", "streams from b on", "streams from m on"}
	for i, first := range []string{"", "logs/b/", "logs/m/"} {
		if err := w.s.Snapshots().PutPart(ctx, snap, []byte(parts[i]), first); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := w.s.Snapshots().LoadAll(ctx); err != nil || len(all) != 0 {
		t.Fatalf("%v before there is a descriptor, %v", all, err)
	}
	if err := w.s.Snapshots().Put(ctx, snap); err != nil {
		t.Fatal(err)
	}
	all, err := w.s.Snapshots().LoadAll(ctx)
	if err != nil || len(all) != 1 || !cmp.Equal(all[0], snap) {
		t.Fatalf("%+v, %v", all, err)
	}
	for place, want := range map[string]string{"logs/a/": "", "logs/b/": parts[1], "logs/c/": parts[1], "logs/m/": parts[2], "z/z/": parts[2]} {
		if b, err := w.s.Snapshots().PartAt(ctx, all[0], place); err != nil || string(b) != want {
			t.Errorf("%s is looked for in %q, %v", place, b, err)
		}
	}
	if err := w.s.Snapshots().PutPart(ctx, snap, make([]byte, MaxPart+1), "x"); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("a part that is too large: %v", err)
	}
	if err := w.s.Snapshots().Hide(ctx, snap.ID); err != nil {
		t.Fatal(err)
	}
	if all, err := w.s.Snapshots().LoadAll(ctx); err != nil || len(all) != 0 {
		t.Errorf("hidden, and %v is there, %v", all, err)
	}
	if err := w.s.Snapshots().Remove(ctx, snap.ID); err != nil || len(w.keys(snapshotFolder)) != 0 {
		t.Errorf("%v is left, %v", w.keys(snapshotFolder), err)
	}
}

// Parts that were taken for each other are damage too, however well each is.
func TestExchangedParts(t *testing.T) {
	w := newWorld(t)
	ctx := t.Context()
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 7}, Cluster: w.s.opt.Cluster}
	sealed := func(rows string) []byte { return binary.LittleEndian.AppendUint32([]byte(rows), crc.Sum([]byte(rows))) }
	if err := errors.Join(w.s.Snapshots().PutPart(ctx, snap, sealed("one"), "a/a/"), w.s.Snapshots().PutPart(ctx, snap, sealed("two"), "b/b/")); err != nil {
		t.Fatal(err)
	}
	if _, err := w.b.Put(ctx, partKey(snap.ID, 0), bucket.Bytes(sealed("two")), bucket.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if b, err := w.s.Snapshots().Part(ctx, snap, 0); !errors.Is(err, meta.ErrCorrupt) {
		t.Errorf("the second part was read as the first: %q, %v", b, err)
	}
}

func TestDamagedSnapshots(t *testing.T) {
	w := newWorld(t)
	ctx := t.Context()
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 7}, Cluster: w.s.opt.Cluster}
	if err := errors.Join(w.s.Snapshots().PutPart(ctx, snap, []byte("rows, sum!"), "a/a/"), w.s.Snapshots().Put(ctx, snap)); err != nil {
		t.Fatal(err)
	}
	for _, key := range w.keys(snapshotFolder) {
		b, _, err := w.b.Load(ctx, key, maxDocument)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		if _, err := w.b.Put(ctx, key, bucket.Bytes(b), bucket.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		var damaged *DamagedError
		if strings.HasSuffix(key, partSuffix) {
			_, err = w.s.Snapshots().Part(context.WithoutCancel(ctx), snap, 0)
		} else {
			_, err = w.s.Snapshots().LoadAll(ctx)
		}
		if !errors.As(err, &damaged) || damaged.Key != key {
			t.Errorf("%s is damaged: %v", key, err)
		}
	}
}

// Rows: U3
func TestU3_GoldenSnapshot(t *testing.T) {
	snap := &Snapshot{
		ID: meta.SnapshotID{Generation: 2, Number: 15, Token: 1 << 63}, Cluster: meta.ClusterID{1, 2}, Created: 1_700_000_000_000_000, Level: 1, Revision: 99, Features: []string{"merge", "zip"}, Scheduled: true, Streams: 3, Shards: 4,
		Parts:   []SnapshotPart{{10, 0xaa, ""}, {20, 0xbb, "logs/a/"}},
		Missing: []MissingShard{{meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "a/b"}, Incarnation: 9, Shard: 1}, "it has no quorum"}, {meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "c"}, Incarnation: 9}, "no answer"}},
	}
	b, err := snap.encode()
	if err != nil {
		t.Fatal(err)
	}
	kept := golden.File(t, 1, "snapshot.json", b)
	if got, err := decodeSnapshot(kept); err != nil || !cmp.Equal(got, snap) || !bytes.Equal(b, kept) {
		t.Errorf("it reads as %+v, %v", got, err)
	}
}
