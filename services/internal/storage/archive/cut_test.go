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
)

// continued is a shard whose lineage continues an earlier one. Its last mark, at LSN 20, has archived up to LSN 15.
type continued struct {
	lateMark
	lineage meta.Lineage
	mark    entry.MarkPayload // the last that was proposed
}

var errProposed = errors.New("the mark was proposed")

func (s *continued) Status() Status {
	st := s.fakeShard.Status()
	st.Commit, st.Lineage = 24, s.lineage
	st.Row = Placement{Lineage: s.lineage, Epoch: 2, Base: catalog.Base{Lineage: testLineage, Mark: 5, Through: 4}}
	return st
}

func (s *continued) Seal() (replica.Seal, meta.Vector, bool) {
	return replica.Seal{Start: 15, End: 25, Parent: 20, Level: 1}, testVector, true
}

func (s *continued) Propose(_ context.Context, p *replica.Propose, _ int64) (_ replica.Answer, err error) {
	s.mark, err = entry.DecodeMark(p.Bytes)
	return replica.Answer{}, errors.Join(err, errProposed)
}

// A snapshot can cut the log after a round has sealed its range, and before that round's mark commits.
func TestARangeThatEndsAtACutContinuesTheLastMark(t *testing.T) {
	for name, lineage := range map[string]meta.Lineage{"restored or adopted": meta.NewLineage(2, 0), "abandoned": meta.NewLineage(1, 2)} {
		for _, end := range []meta.LSN{16, 20, 21} {
			inWorld(t, func(t *testing.T, w *world) {
				store, err := tiering.New(tiering.Options{Bucket: mem.New("test"), Cluster: meta.ClusterID{1}})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = store.Close() }()
				w.opts.Store, w.opts.SharedBelow = store, 1<<20
				s := &continued{lateMark: lateMark{fakeShard: w.shard()}, lineage: lineage}
				s.tracker.shard, s.tracker.round = s, &roundState{}
				s.tracker.cacheManifest(&tiering.Manifest{Shard: s.ID(), Lineage: lineage, Mark: 20, ArchivedEnd: 15})
				s.tracker.Cut(meta.SnapshotID{Generation: 2}, lineage, replica.Seal{End: end})
				r := newRound(&s.tracker)
				r.id = s.ID()

				if err := r.archiveSlice(t.Context()); !errors.Is(err, errProposed) || s.mark.End != end || s.mark.Slice.ParentLineage != lineage {
					t.Errorf("%s, cut at LSN %d: slice mark = %+v (%v), want one that ends at the cut, with a parent in its lineage", name, end, s.mark, err)
				}
				seal, _, _ := s.tracker.seal()
				if _, err := (&pipeline{round: r}).refold(t.Context(), seal, nil, 0); err != nil {
					t.Errorf("%s, cut at LSN %d: the state before a shortened segment is not found: %v", name, end, err)
				}
			})
		}
	}
}
