package reader

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering"
)

// searchBytes is the size of the pages that a search reads.
const searchBytes = 1 << 20

// Decoder walks the records of a batch, as [batch.Codec.Views] does.
type Decoder interface {
	Views(data []byte, each func(*batch.View) bool) error
}

// Created is a record and its create time, in milliseconds.
type Created struct {
	Offset meta.Offset
	Time   int64
}

// FindCreated returns the first record in a range of a located shard whose create time is not before t, or nil.
// The range must begin and end between batches, and not above the head's tail.
//
// Create times are in no order, so the search has to rule out every earlier record. It uses the
// results of earlier searches and the indexes of segments, and reads the rest. A search that ctx
// ends is not lost: the next one continues from there.
func (p *Passive) FindCreated(ctx context.Context, d Decoder, head Head, within tiering.OffsetRange, t int64) (*Created, error) {
	s, err := p.newTimeSearch(ctx, d, head, within)
	if err != nil {
		return nil, err
	}
	defer s.save()
	return s.find(ctx, t)
}

// FindLargestCreated is [Passive.FindCreated] for the first record with the largest create time.
func (p *Passive) FindLargestCreated(ctx context.Context, d Decoder, head Head, within tiering.OffsetRange) (*Created, error) {
	s, err := p.newTimeSearch(ctx, d, head, within)
	if err != nil {
		return nil, err
	}
	defer s.save()
	if _, _, err := s.scan(ctx, s.unknown(), nil); err != nil {
		return nil, err
	}
	// The record that has set a bound may be gone, so the ranges are scanned, the highest bound first.
	largest := int64(math.MinInt64)
	for _, r := range slices.SortedFunc(slices.Values(s.known), func(a, b tiering.TimedRange) int { return cmp.Compare(b.Largest, a.Largest) }) {
		if r.Largest <= largest {
			break
		}
		_, exact, err := s.scan(ctx, r.OffsetRange, nil)
		if err != nil {
			return nil, err
		}
		largest = max(largest, exact)
	}
	return s.find(ctx, largest)
}

// timeSearch is one search by create time.
type timeSearch struct {
	reader      *Passive
	decoder     Decoder
	key         shardLineage
	start, tail meta.Offset
	known       timeMap
}

func (p *Passive) newTimeSearch(ctx context.Context, d Decoder, head Head, within tiering.OffsetRange) (*timeSearch, error) {
	start, err := p.Start(ctx)
	key := shardLineage{id: p.id, lineage: head.Lineage}
	if within.First > start {
		start = within.First
		key.from = start
	}
	known, _ := p.service.timeMaps.Get(key)
	return &timeSearch{reader: p, decoder: d, key: key, start: start, tail: within.Next, known: known.from(start)}, err
}

// save keeps what the search has learned, unless a concurrent one has come further.
func (s *timeSearch) save() {
	maps := s.reader.service.timeMaps
	if other, _ := maps.Get(s.key); len(s.known) > 0 && s.known.end() >= other.end() {
		maps.Put(s.key, s.known)
	}
}

// unknown returns the offsets that the map does not cover yet.
func (s *timeSearch) unknown() tiering.OffsetRange {
	return tiering.OffsetRange{First: max(s.start, s.known.end()), Next: s.tail}
}

func (s *timeSearch) find(ctx context.Context, t int64) (*Created, error) {
	var candidates []tiering.OffsetRange
	for _, r := range s.known {
		if r.Largest >= t {
			candidates = append(candidates, r.OffsetRange)
		}
	}
	for _, r := range append(candidates, s.unknown()) {
		if found, _, err := s.scan(ctx, r, &t); found != nil || err != nil {
			return found, err
		}
	}
	return nil, nil
}

// scan returns the first record of a range that was created at or after t. If there is none, or t
// is nil, it returns the largest create time that it has seen. It extends the map as it goes.
func (s *timeSearch) scan(ctx context.Context, r tiering.OffsetRange, t *int64) (found *Created, largest int64, err error) {
	largest = math.MinInt64
	r.Next = min(r.Next, s.tail) // A concurrent search may have seen a later tail.
	index := timeIndex{reader: s.reader}
	for at := r.First; at < r.Next; {
		if err := context.Cause(ctx); err != nil {
			return nil, 0, err
		}
		step, ok := index.at(ctx, at)
		// The bound of a block that begins below the start may be that of a trimmed record.
		// Likewise, a block that ends above the tail has records outside the search.
		if !ok || t != nil && step.Largest >= *t || t == nil && (step.First < s.start || step.Next > s.tail) {
			if found, step, err = s.scanPage(ctx, at, t); found != nil || err != nil {
				return found, 0, err
			}
		}
		if step.First = s.unknown().First; at <= step.First && step.First < step.Next {
			s.known = s.known.add(step)
		}
		at, largest = step.Next, max(largest, step.Largest)
	}
	return nil, largest, nil
}

// scanPage is scan for the records of one page.
func (s *timeSearch) scanPage(ctx context.Context, from meta.Offset, t *int64) (found *Created, seen tiering.TimedRange, err error) {
	page, err := s.reader.readRetained(ctx, from, searchBytes)
	if err != nil {
		return nil, seen, err
	}
	defer s.reader.Release()
	seen = tiering.TimedRange{OffsetRange: tiering.OffsetRange{First: from, Next: min(page.Next, s.tail)}, Largest: math.MinInt64}
	for i := range page.Entries {
		if page.Entries[i].Offset >= s.tail {
			break
		}
		found, largest, err := s.scanBatch(&page.Entries[i], t)
		if err != nil {
			return nil, seen, meta.Errorf(meta.ErrCorrupt, "shard %s: the batch at offset %d: %v", s.key.id, page.Entries[i].Offset, err)
		}
		if found != nil {
			return found, seen, nil
		}
		seen.Largest = max(seen.Largest, largest)
	}
	return nil, seen, nil
}

// scanBatch is scan for one batch. It decodes the records only if the header does not suffice.
func (s *timeSearch) scanBatch(e *entry.Entry, t *int64) (found *Created, largest int64, err error) {
	info, err := batch.Parse(e.Payload)
	if err != nil || e.Offset >= s.start && (t == nil || info.MaxTime < *t) {
		return nil, info.MaxTime, err
	}
	largest = math.MinInt64
	err = s.decoder.Views(e.Payload, func(r *batch.View) bool {
		if offset := meta.Offset(r.Offset); offset >= s.start {
			if largest = max(largest, r.Time); t != nil && r.Time >= *t {
				found = &Created{Offset: offset, Time: r.Time}
			}
		}
		return found == nil
	})
	return found, largest, err
}

// timeIndex reads the create times in the indexes of a shard's segments, at ascending offsets.
type timeIndex struct {
	reader *Passive
	ranges []tiering.TimedRange
	ended  bool // No segment follows.
}

// at returns the block that holds an offset, if an index has its largest create time.
func (x *timeIndex) at(ctx context.Context, offset meta.Offset) (tiering.TimedRange, bool) {
	for len(x.ranges) > 0 && x.ranges[0].Next <= offset {
		x.ranges = x.ranges[1:]
	}
	if len(x.ranges) == 0 && !x.ended {
		x.ranges = x.load(ctx, offset)
		x.ended = len(x.ranges) == 0
	}
	if x.ended || x.ranges[0].First > offset || x.ranges[0].Largest == tiering.UnknownCreateTime {
		return tiering.TimedRange{}, false
	}
	return x.ranges[0], true
}

// load ignores failures, because the search then reads the records, which reports them.
func (x *timeIndex) load(ctx context.Context, offset meta.Offset) []tiering.TimedRange {
	p := x.reader
	if p.leader != nil && offset >= p.leader.shard.State().Archived {
		return nil
	}
	archive, _ := p.openArchive(ctx)
	if archive == nil {
		return nil
	}
	return p.service.opts.Store.CreateTimes(ctx, archive.Manifest(), offset)
}
