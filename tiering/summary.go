package tiering

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/packindex"
)

// Summary is what a manifest says about the size of a shard's archive.
type Summary struct {
	Start, Next meta.Offset
	ArchivedEnd meta.LSN
	Bytes       uint64      // of the segments and slices that hold a readable record
	LastAppend  meta.Micros // of the newest archived record; 0 if there is none
}

// summaryGeneration is half the number of summaries that a store keeps, some 200 bytes each.
const summaryGeneration = 1 << 16

type summaryKey struct {
	shard meta.ShardID
	id    ManifestID
}

// summaries caches the summaries of manifests, which never change. When the young generation is
// full it replaces the old one, so that entries which are not used any more are dropped.
type summaries struct {
	mu         sync.Mutex
	young, old map[summaryKey]Summary
}

func (c *summaries) get(k summaryKey) (Summary, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sum, ok := c.young[k]; ok {
		return sum, true
	}
	sum, ok := c.old[k]
	return sum, ok
}

func (c *summaries) put(k summaryKey, sum Summary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.young == nil || len(c.young) >= summaryGeneration {
		c.young, c.old = map[summaryKey]Summary{}, c.young
	}
	c.young[k] = sum
}

// Summarize returns the summary of a manifest. It reads the manifest from the bucket only if the
// summary is not cached and known, which may be nil, is another manifest.
func (s *Store) Summarize(ctx context.Context, shard meta.ShardID, id ManifestID, known *Manifest) (_ Summary, err error) {
	key := summaryKey{shard, id}
	sum, ok := s.summaries.get(key)
	if !ok {
		if known == nil || known.ID() != id {
			known = fromSliceHeader(ctx, s, shard, id)
		}
		if known == nil {
			if known, err = s.LoadManifest(ctx, shard, id); err != nil {
				return Summary{}, err
			}
		}
		if sum, err = s.summarize(ctx, known); err != nil {
			return Summary{}, err
		}
		extents, hole, err := s.Extents(ctx, known, OffsetRange{known.StartOffset, known.NextOffset})
		if err != nil {
			return Summary{}, err
		}
		for _, x := range extents {
			run := runOf(x)
			sum.Bytes, sum.LastAppend = sum.Bytes+uint64(run.Size), max(sum.LastAppend, run.LastTime)
		}
		if hole != (OffsetRange{}) { // The missing slices may appear.
			return sum, nil
		}
	}
	s.summaries.put(key, sum)
	return sum, nil
}

// headerWait bounds the search for a slice's header, so that a pack which does not respond cannot
// hide a shard that has a manifest object.
const headerWait = time.Second

// fromSliceHeader returns the manifest of a slice mark without its state, or nil. Many shards share
// the requests for the headers. An old view can only lack a header, because a mark never changes.
//
// The result is only for summaries. Like their cache, it does not notice a manifest that
// [Mender.RebuildManifest] has stored for the same mark, and relies on the mark that follows a repair.
func fromSliceHeader(ctx context.Context, s *Store, shard meta.ShardID, id ManifestID) *Manifest {
	if !s.ownership.HasPacks() {
		return nil
	}
	search, cancel := context.WithTimeout(ctx, headerWait)
	defer cancel()
	var header pack.Header
	err := s.packs.SearchKnown(search, shard, func(entries []pack.Entry) error {
		for i := range entries {
			if header = entries[i].Header; header.ID() == pack.MarkID(id) && !header.Stateless {
				return nil
			}
		}
		return packindex.ErrNoSlice
	})
	if err != nil {
		return nil
	}
	m, _ := deriveStored(ctx, s, header, nil) // The caller loads the manifest, which reports the failure.
	return m
}

func (s *Store) summarize(ctx context.Context, m *Manifest) (sum Summary, err error) {
	sum = Summary{Start: m.StartOffset, Next: m.NextOffset, ArchivedEnd: m.ArchivedEnd}
	sum.Bytes, err = s.liveBytes(ctx, m, m.Older)
	for i := range m.Older {
		sum.LastAppend = m.Older[i].LastTime
	}
	for i := range m.Segments {
		sum.Bytes += uint64(m.Segments[i].Size)
		sum.LastAppend = m.Segments[i].LastTime
	}
	return sum, err
}
