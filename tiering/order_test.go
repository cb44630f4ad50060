package tiering

import (
	"context"
	"errors"
	"io"
	"iter"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// bucketSource lets fsck read a bucket.
type bucketSource struct{ b bucket.Bucket }

func (s bucketSource) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return s.b.List(ctx, prefix, "")
}

func (s bucketSource) Read(ctx context.Context, key string, to io.Writer) error {
	p, _, err := s.b.Load(ctx, key, maxDocument)
	if err == nil {
		_, err = to.Write(p)
	}
	return err
}

func TestFolderOrderChangesNoResult(t *testing.T) {
	ctx, w := t.Context(), newWorld(t)
	for _, name := range []string{"log", "log-2", "log.3", "logs", "old", "old-2"} {
		for inc := range meta.Incarnation(2) {
			o := w.beside(name, inc+1)
			o.append(3)
			if name == "log" || name == "old-2" {
				o.upload() // It has a segment and no manifest yet.
			} else {
				o.archive()
			}
		}
		if err := w.s.Tombstones().Put(ctx, meta.Tombstone{Stream: shardNamed(name, 1).Stream, Through: 1}); err != nil {
			t.Fatal(err)
		}
	}
	byFolder := mem.NewFolderOrdered("folders")
	for _, key := range w.keys("") {
		p, _, err := w.b.Load(ctx, key, maxDocument)
		if err == nil {
			_, err = byFolder.Put(ctx, key, bucket.Bytes(p), bucket.PutOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	wantReport, err1 := Fsck(ctx, bucketSource{w.b}, FsckOptions{})
	gotReport, err2 := Fsck(ctx, bucketSource{byFolder}, FsckOptions{})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(wantReport, gotReport); diff != "" || gotReport.Shards != 12 {
		t.Errorf("fsck found %d shards, want 12 (-byte order +folder order):\n%s", gotReport.Shards, diff)
	}
}

// omitting is a source whose first listings of the snapshots are empty.
type omitting struct {
	Source
	times *int
}

func (s omitting) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	if prefix == snapshotFolder && *s.times > 0 {
		*s.times--
		prefix += "none"
	}
	return s.Source.List(ctx, prefix)
}

func TestFsckFindsNoGarbageWhenAListingOmitsASnapshot(t *testing.T) {
	ctx, w := t.Context(), newWorld(t)
	w.append(3)
	w.archive()
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 1}, Cluster: cluster}
	err := errors.Join(w.s.Snapshots().PutPart(ctx, snap, []byte("rows, sum!"), "a/a/"), w.s.Snapshots().Put(ctx, snap),
		w.s.Tombstones().Put(ctx, meta.Tombstone{Stream: w.shard.Stream, Through: w.shard.Incarnation}))
	if err != nil {
		t.Fatal(err)
	}
	pins := func([]byte) ([]Pin, error) { return []Pin{{w.shard, w.manifest.ID()}}, nil }
	for omissions, known := range map[int][]string{1: nil, 2: {snap.ID.String()}} {
		r, err := Fsck(ctx, omitting{bucketSource{w.b}, new(omissions)}, FsckOptions{Pins: pins, Snapshots: known})
		if err != nil {
			t.Fatal(err)
		}
		if garbage := r.Garbage(); len(garbage) > 0 {
			t.Errorf("after %d omissions the garbage is %q, want none", omissions, garbage)
		}
	}
}
