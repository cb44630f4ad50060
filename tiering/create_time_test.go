package tiering

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/segment"
)

// The feature may be finalized between the upload of a segment and its repair.
func TestASegmentIsRestoredWithOrWithoutCreateTimes(t *testing.T) {
	var codec batch.Codec
	entries := func(context.Context) iter.Seq2[entry.Entry, error] {
		return func(yield func(entry.Entry, error) bool) {
			for i, created := range []int64{9, 4} {
				data, err := codec.Encode([]batch.Record{{Time: created}}, batch.None, batch.NoProducer())
				batch.SetBase(data, int64(i), 1)
				header := entry.Header{Kind: entry.Batch, Level: 1, Lineage: 1, Epoch: 1, LSN: meta.LSN(i + 1), Offset: meta.Offset(i)}
				if !yield(entry.Entry{Header: header, Payload: data}, err) {
					return
				}
			}
		}
	}
	for indexed, want := range map[bool][]TimedRange{
		false: {{OffsetRange{0, 2}, UnknownCreateTime}},
		true:  {{OffsetRange{0, 1}, 9}, {OffsetRange{1, 2}, 4}},
	} {
		objects, ctx := mem.New("test"), t.Context()
		s, err := New(Options{Bucket: objects, Cluster: meta.ClusterID{1}, BlockSize: 1})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Incarnation: 1}
		vector := meta.Vector{{Epoch: 1, LSN: 1}}
		var given uuid.UUID
		if !indexed { // A segment with a given id is written as by the first release.
			given = uuid.New()
		}
		ref, err := s.UploadSegment(ctx, Sealed{
			ID:       given,
			Identity: segment.Identity{Shard: id, Level: 1, Lineage: 1, Epoch: 1, FirstLSN: 1, NextLSN: 3}, Vector: vector, Entries: entries,
		})
		if err == nil {
			err = objects.Delete(ctx, []string{ref.Key})
		}
		if err != nil {
			t.Fatal(err)
		}
		if restored, err := s.Mender().RestoreSegment(ctx, &entry.MarkPayload{Segment: &ref, Level: 1}, vector, entries); !restored || err != nil {
			t.Fatalf("RestoreSegment = %t, %v, want a restored segment", restored, err)
		}
		if got := s.CreateTimes(ctx, &Manifest{Segments: []meta.SegmentRef{ref}}, 0); !slices.Equal(got, want) {
			t.Errorf("create times = %v, want %v", got, want)
		}
	}
}
