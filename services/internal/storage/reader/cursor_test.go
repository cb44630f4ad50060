package reader

import (
	"context"
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// laggingShard has no log, and has not heard of the trim that the newest manifest has.
type laggingShard struct{ Shard }

func (laggingShard) Use() State                                    { return State{Ends: Ends{Start: 6, Tail: 20}} }
func (laggingShard) Unwritten(meta.Offset, meta.LSN) []entry.Entry { return nil }

func (laggingShard) Manifest(context.Context) (*tiering.Manifest, error) {
	return &tiering.Manifest{StartOffset: 17, NextOffset: 17}, nil
}

func (laggingShard) ExplainArchiveError(_ context.Context, _ meta.Offset, err error) error {
	return err
}

func TestATrimThatOnlyTheArchiveHasIsNotCorruption(t *testing.T) {
	store, err := tiering.New(tiering.Options{Bucket: mem.New("test"), Cluster: meta.ClusterID{1}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	c := &Cursor{service: &Service{opts: Options{Store: store}}}
	c.attachTo(laggingShard{})
	defer c.Close()
	_, err = c.Read(t.Context(), 15, 1<<20)
	want := meta.OffsetOutOfRange{Asked: 15, Start: 17, End: 20}
	if got, ok := errors.AsType[*meta.OffsetOutOfRange](err); !ok || *got != want {
		t.Errorf("the read fails with %v, want %v", err, &want)
	}
}
