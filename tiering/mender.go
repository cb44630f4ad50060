package tiering

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
)

// maxReports bounds the reports of damage that wait for [Mender.Reports]. Later ones are dropped.
const maxReports = 256

// Mender writes lost and damaged objects again: those whose content follows from their keys, from the claim,
// from an [Audit] or from a shard's log.
type Mender struct{ s *Store }

// Reports delivers the damage that the store's callers meet. Each report has one receiver.
func (m Mender) Reports() <-chan *DamagedError { return m.s.client.reports }

// ShardOfKey returns the shard of a segment, a manifest or an index object.
func ShardOfKey(key string) (meta.ShardID, bool) {
	o, ok := parseObjectKey(key)
	return o.shard, ok
}

// Claims replaces the claims and level markers that are corrupt, and the markers that are missing.
func (m Mender) Claims(ctx context.Context) error {
	s := m.s
	if err := s.ownership.CheckClaim(ctx); err != nil {
		return err
	}
	claims, err := s.ownership.Claims(ctx)
	if err != nil {
		return err
	}
	marked, err := s.ownership.Markers(ctx)
	if err != nil {
		return err
	}
	roots, err := s.packs.ListRoots(ctx)
	if err != nil {
		return err
	}
	for _, id := range roots {
		marked = append(marked, id.Generation)
	}
	for _, c := range claims {
		data, err := encodeClaim(c)
		if err == nil {
			err = m.ensure(ctx, claimKey(c.Generation, c.Cluster), data)
		}
		if err != nil {
			return err
		}
	}
	slices.Sort(marked)
	for _, generation := range slices.Compact(marked) {
		data, err := encodeMarker(generation)
		if err == nil {
			err = m.ensure(ctx, MarkerKey(generation), data)
		}
		if err != nil {
			return err
		}
		s.ownership.sawMarker(generation)
	}
	return nil
}

// Tombstones stores those of the given tombstones that a listing lacks, and replaces any whose size is
// wrong. With read it checks the content of every one.
func (m Mender) Tombstones(ctx context.Context, wanted []meta.Tombstone, read bool) error {
	sizes := map[meta.Tombstone]int64{}
	for _, t := range wanted {
		sizes[t] = 0
	}
	for info, err := range m.s.bucket.List(ctx, tombstoneFolder, "") {
		if err != nil {
			return err
		}
		if t, err := parseTombstoneKey(info.Key); err == nil {
			sizes[t] = info.Size
		}
	}
	puts, ctx := errgroup.WithContext(ctx)
	puts.SetLimit(auditRequests)
	for t, size := range sizes {
		puts.Go(func() error {
			data, err := encodeTombstone(t)
			if err != nil || !read && size == int64(len(data)) {
				return err
			}
			return m.ensure(ctx, tombstoneKey(t.Stream, t.Through), data)
		})
	}
	return puts.Wait()
}

func (m Mender) ensure(ctx context.Context, key string, data []byte) error {
	found, err := m.s.client.load(ctx, key)
	if err == nil && bytes.Equal(found, data) || err != nil && !missingOrCorrupt(err) {
		return err
	}
	return m.s.client.PutSmall(ctx, key, data)
}

// corruptCopy reports whether found is a damaged object under the key of the document want. A sound
// document with other content is not.
func corruptCopy(found, want []byte) bool {
	var w, f envelope
	if json.Unmarshal(want, &w) != nil {
		return false
	}
	return json.Unmarshal(found, &f) != nil || hex32(crc.Sum(f.Body)) != f.CRC || bytes.Equal(f.Body, w.Body)
}
