package snapshot

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"encoding/gob"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// mark is the base that has been captured of the shard with a key.
type mark struct {
	Key  string
	Base catalog.Base
}

// Marks archives the committed entries of all shards, and returns the marks that have them. A shard whose
// leader does not answer has its newest mark in the bucket. Nothing keeps the marks, unless a snapshot is being taken.
func (s *Service) Marks(ctx context.Context) (map[meta.ShardID]catalog.Base, error) {
	marks := map[meta.ShardID]catalog.Base{}
	return marks, s.eachMarks(ctx, map[meta.ShardID]bool{}, func(rows []catalog.ShardRow) error {
		for _, row := range rows {
			marks[row.ID] = row.Base
		}
		return nil
	})
}

// eachMarks is [Service.Marks] a batch at a time, in the order of the shards' keys. It adds the shards whose
// marks may lack committed entries to stale.
func (s *Service) eachMarks(ctx context.Context, stale map[meta.ShardID]bool, visit func([]catalog.ShardRow) error) error {
	var after *meta.ShardID
	for at := meta.Revision(0); ; {
		rows, seen, more, err := s.opts.Catalog.Shards().List(ctx, after, at, streamsPerBatch)
		if err != nil || len(rows) == 0 {
			return err
		}
		after, at = new(rows[len(rows)-1].ID), cmp.Or(at, seen)
		deleted, missing, err := s.captureStreams(ctx, []catalog.StreamShards{{Shards: rows}})
		for _, m := range missing {
			stale[m.Shard] = true
		}
		rows = slices.DeleteFunc(rows, func(row catalog.ShardRow) bool { return row.Base.IsZero() || deleted[row.ID.Stream] })
		if err := cmp.Or(err, ctx.Err(), visit(rows)); err != nil || !more {
			return err
		}
	}
}

// packedMarks holds the marks of a snapshot's first pass, in compressed batches.
type packedMarks struct{ batches []markBatch }

type markBatch struct {
	first, last string // the keys of its shards lie between these
	data        []byte
}

// add takes rows in the order of their keys.
func (p *packedMarks) add(rows []catalog.ShardRow) error {
	if len(rows) == 0 {
		return nil
	}
	marks := make([]mark, len(rows))
	for i, row := range rows {
		marks[i] = mark{row.ID.Key(), row.Base}
	}
	var data bytes.Buffer
	w, _ := flate.NewWriter(&data, flate.BestSpeed) // The level is valid.
	err := cmp.Or(gob.NewEncoder(w).Encode(marks), w.Close())
	p.batches = append(p.batches, markBatch{marks[0].Key, marks[len(marks)-1].Key, bytes.Clone(data.Bytes())})
	return err
}

// of returns the marks of the shards of some rows, which are in the order of their keys.
func (p *packedMarks) of(rows []catalog.ShardRow) (map[meta.ShardID]catalog.Base, error) {
	keys, bases := make([]string, len(rows)), make(map[meta.ShardID]catalog.Base, len(rows))
	for i, row := range rows {
		keys[i] = row.ID.Key()
	}
	for _, b := range p.batches {
		if i, _ := slices.BinarySearch(keys, b.first); i == len(keys) || keys[i] > b.last {
			continue
		}
		var marks []mark
		if err := gob.NewDecoder(flate.NewReader(bytes.NewReader(b.data))).Decode(&marks); err != nil {
			return nil, err
		}
		for _, m := range marks {
			if i, found := slices.BinarySearch(keys, m.Key); found {
				bases[rows[i].ID] = m.Base
			}
		}
	}
	return bases, nil
}
