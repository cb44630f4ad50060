package tiering

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// bulkRange is how many bytes of a segment or a pack one request reads.
const bulkRange = 2 << 20

// ChargeTo makes the salvager's bulk reads use the memory budget and the download slots of a store of the same
// bucket. They still bypass its cache. The default is the store that it was made from. No other call may be running.
func (v *Salvager) ChargeTo(s *Store) { v.bulk = s }

// readRange downloads a range without checking it.
func (v *Salvager) readRange(ctx context.Context, key string, at, n int64) ([]byte, error) {
	ctx, cancel := stall.WithTimeout(ctx, v.s.opt.FetchFor)
	defer cancel()
	return v.bulk.downloads.Download(ctx, key, at, n, func([]byte) error { return nil })
}

// ranges yields an object in consecutive ranges, of which it downloads several at once.
func (v *Salvager) ranges(ctx context.Context, key string, size int64) iter.Seq2[[]byte, error] {
	starts := func(yield func(int64) bool) {
		for at := int64(0); at < size && yield(at); at += bulkRange {
		}
	}
	length := func(at int64) int64 { return min(bulkRange, size-at) }
	return Scan(ctx, v.bulk, starts, length, func(ctx context.Context, at int64) ([]byte, error) {
		return v.readRange(ctx, key, at, length(at))
	})
}

// checksum reads an object and returns its CRC32C.
func (v *Salvager) checksum(ctx context.Context, key string, size int64) (sum uint32, _ error) {
	for data, err := range v.ranges(ctx, key, size) {
		if err != nil {
			return 0, err
		}
		sum = crc.Update(sum, data)
	}
	return sum, nil
}

// inspect is [segment.Inspect] with read-ahead. A request that fails is an error, and not a fault of the segment.
func (v *Salvager) inspect(ctx context.Context, key string, size int64) (*segment.Report, error) {
	if size <= bulkRange {
		data, err := v.readRange(ctx, key, 0, size)
		if err != nil {
			return nil, err
		}
		return segment.Inspect(bytes.NewReader(data), size)
	}
	next, stop := iter.Pull2(v.ranges(ctx, key, size))
	defer stop()
	r := &sequentialReader{next: next, other: func(at, n int64) ([]byte, error) { return v.readRange(ctx, key, at, n) }}
	report, err := segment.Inspect(r, size)
	return report, cmp.Or(r.err, err)
}

// sequentialReader serves the reads that go through an object from its start out of its ranges. Any other read
// takes a request. It is not safe for concurrent use.
type sequentialReader struct {
	next  func() ([]byte, error, bool)
	other func(at, n int64) ([]byte, error)
	at    int64 // the position of rest
	rest  []byte
	err   error // The first failure ends all reads.
}

func (r *sequentialReader) ReadAt(b []byte, at int64) (n int, _ error) {
	if r.err == nil && at != r.at {
		var data []byte
		data, r.err = r.other(at, int64(len(b)))
		return copy(b, data), r.err
	}
	for r.err == nil && n < len(b) {
		if len(r.rest) == 0 {
			var more bool
			if r.rest, r.err, more = r.next(); !more {
				return n, io.EOF
			}
		}
		copied := copy(b[n:], r.rest)
		n, r.at, r.rest = n+copied, r.at+int64(copied), r.rest[copied:]
	}
	return n, r.err
}

// SliceBodies passes on the unverified body of each entry, or the error of its download, in order and until visit fails.
// Consecutive entries that lie close together in a pack share a request, so they should be sorted by their addresses.
func (v *Salvager) SliceBodies(ctx context.Context, entries []*pack.Entry, visit func(i int, body []byte, err error) error) error {
	type run struct {
		key     pack.Key
		at, end int64
		next    int // the index after its last entry
		data    []byte
	}
	runs := []run{{}}
	for i, e := range entries {
		switch r, end := &runs[len(runs)-1], e.At+e.BodyLen(); {
		case e.BodyLen() == 0:
		case e.Pack == r.key && e.At >= r.end && end-r.at <= bulkRange:
			r.end = end
		default:
			runs = append(runs, run{key: e.Pack, at: e.At, end: end})
		}
		runs[len(runs)-1].next = i + 1
	}
	size := func(r run) int64 { return r.end - r.at }
	load := func(ctx context.Context, r run) (_ run, err error) {
		if size(r) > 0 {
			r.data, err = v.readRange(ctx, r.key.String(), r.at, size(r))
		}
		return r, v.s.client.name(err, &meta.SegmentRef{Key: r.key.String()}, r.at, size(r), 0, 0)
	}
	i := 0
	for r, failed := range Scan(ctx, v.bulk, slices.Values(runs), size, load) {
		for ; i < r.next; i++ {
			var err error
			switch e := entries[i]; {
			case e.BodyLen() == 0:
				err = visit(i, nil, nil)
			case failed != nil:
				err = visit(i, nil, failed)
			default:
				err = visit(i, r.data[e.At-r.at:][:e.BodyLen()], nil)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// SegmentsIntact reads all segments of a manifest, and reports whether they verify. [Salvager.FindDamage] does
// not read the sound ones again.
func (v *Salvager) SegmentsIntact(ctx context.Context, m *Manifest) (intact bool, _ error) {
	var list []stretch
	for ref, err := range v.s.Segments(ctx, m, m.StartOffset) {
		if err != nil {
			return false, err
		}
		list = append(list, stretch{OffsetRange: OffsetRange{ref.FirstOffset, ref.NextOffset}, segment: &ref})
	}
	if err := v.checkStretches(ctx, list, OffsetRange{Next: m.NextOffset}); err != nil {
		return false, err
	}
	for _, s := range list {
		v.sound.Store(*s.segment, s.checked && !s.damaged)
	}
	return !slices.ContainsFunc(list, func(s stretch) bool { return s.damaged }), nil
}

// scanIndexes yields the index of each segment, or the error of reading it.
func (v *Salvager) scanIndexes(ctx context.Context, refs []meta.SegmentRef) iter.Seq2[*segment.Index, error] {
	return Scan(ctx, v.bulk, slices.Values(refs), nil, func(ctx context.Context, ref meta.SegmentRef) (*segment.Index, error) {
		return v.s.index(ctx, &ref)
	})
}

// prefetchIndexes caches the indexes of the segments that overlap a range. Whoever needs an index meets its error.
func (v *Salvager) prefetchIndexes(ctx context.Context, a *Audit, refs []meta.SegmentRef, r OffsetRange) {
	refs = slices.DeleteFunc(slices.Clone(refs), func(ref meta.SegmentRef) bool {
		return a.missing[ref.Key] || !r.overlaps(OffsetRange{ref.FirstOffset, ref.NextOffset})
	})
	for _, err := range v.scanIndexes(ctx, refs) {
		if err != nil && !missingOrCorrupt(err) {
			return
		}
	}
}
