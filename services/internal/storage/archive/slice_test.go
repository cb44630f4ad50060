package archive

import (
	"context"
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/wal"
)

var (
	testLineage = meta.NewLineage(1, 1)
	testVector  = meta.Vector{{Epoch: 1, LSN: 1}}
)

// lateMark is a shard whose former leader's slice mark commits just before a round seals the log.
type lateMark struct {
	*fakeShard
	proposals int
}

const lateMarkLSN = 3

func (s *lateMark) Status() Status {
	st := s.fakeShard.Status()
	st.Lineage, st.Row = testLineage, Placement{Lineage: testLineage, Epoch: 2}
	return st
}

func (s *lateMark) Seal() (replica.Seal, meta.Vector, bool) {
	s.replica.Commit, s.replica.Marks, s.replica.Vector = lateMarkLSN+1, 1, testVector
	s.replica.Pending = []replica.MarkRef{{LSN: lateMarkLSN, End: lateMarkLSN, NextOffset: 1}}
	return replica.Seal{Start: lateMarkLSN, End: lateMarkLSN + 2, Parent: lateMarkLSN, FirstOffset: 1, NextOffset: 1, Level: 1}, testVector, true
}

func (s *lateMark) StreamRow() (catalog.StreamRow, bool) {
	return catalog.StreamRow{Name: s.ID().Stream, Incarnation: 1, Shards: 2}, true
}

func (s *lateMark) AwaitLogged(context.Context, meta.LSN) error { return nil }

func (s *lateMark) Propose(context.Context, *replica.Propose, int64) (replica.Answer, error) {
	s.proposals++
	return replica.Answer{LSN: lateMarkLSN + 2}, nil
}

// lateMarkLog holds the mark of a [lateMark].
type lateMarkLog struct{ *fakeLog }

func (lateMarkLog) Read(wal.ShardNumber, meta.LSN, int) ([]entry.Entry, error) {
	mark := entry.MarkPayload{Start: 1, End: lateMarkLSN, Level: 1, Slice: &entry.Slice{NextOffset: 1}}
	return []entry.Entry{{Header: entry.Header{Kind: entry.Mark, Lineage: testLineage, Epoch: 1, LSN: lateMarkLSN}, Payload: mark.Encode()}}, nil
}

// Confirmations are cumulative, so that of a second slice would let the log drop the records of the first.
//
// Rows: S2
func TestS2_NoSliceIsMarkedAfterAnUnconfirmedMark(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.opts.Log, w.opts.SharedBelow = lateMarkLog{w.log}, 1<<20
		s := &lateMark{fakeShard: w.shard()}
		s.tracker.shard, s.tracker.round = s, &roundState{}
		r := newRound(&s.tracker)
		r.id, r.shared, r.mayPark = s.ID(), true, true
		if err := r.archive(t.Context()); !errors.Is(err, errDeferred) || s.proposals > 0 {
			t.Errorf("the round appended %d marks and returned %q, want none and %q", s.proposals, err, errDeferred)
		}
	})
}

// After an abandon, the replica may lack the base's mark and continue from the manifest before it.
// The compactor has joined the base's slice with one that precedes that manifest.
func TestTheManifestBeforeAJoinedBaseIsFound(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	w, ctx := newWorld(t), t.Context()
	store, err := tiering.New(tiering.Options{Bucket: mem.New("test"), Cluster: meta.ClusterID{1}})
	must(err)
	defer func() { _ = store.Close() }()
	_, err = store.Ownership().Claim(ctx, tiering.ClaimOptions{Level: 1})
	must(err)
	must(store.PackIndex().Prepare(ctx))
	w.opts.Store = store

	id := w.shard().ID()
	var base *tiering.Manifest
	var parts []*pack.Slice
	for i, sliced := range []bool{true, false, true} {
		head := entry.Header{Lineage: testLineage, Epoch: 1, LSN: meta.LSN(10 * (i + 1))}
		mark := &entry.MarkPayload{Start: 1, End: head.LSN, Level: 1, State: []byte("state")}
		if base != nil {
			mark.Start, mark.Parent = base.ArchivedEnd, base.Mark
		}
		if sliced {
			mark.Slice = sliceAfter(base, 0, 0)
		}
		step, err := tiering.Next(id, base, head, mark, testVector)
		must(err)
		if base = step.Manifest; !sliced {
			must(store.PutManifest(ctx, step))
			continue
		}
		slice, err := tiering.NewSlice(id, head, mark, testVector, nil)
		must(err)
		parts = append(parts, slice)
	}
	joined, err := pack.Join(parts, 0, true)
	must(err)
	_, err = store.PackIndex().UploadPack(ctx, []*pack.Slice{joined})
	must(err)

	if m, err := w.ancestor(ctx, id, base.ID(), 20); err != nil || m.Mark != 20 || m.Derived {
		t.Errorf("the manifest of mark 20 = %+v, %v, want the stored one", m, err)
	}
}
