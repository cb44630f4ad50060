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

// Mender writes again the small objects whose content follows from their keys or from the claim.
type Mender struct{ s *Store }

// NewMender returns the mender of a store that holds its claim.
func NewMender(s *Store) Mender { return Mender{s} }

// Reports delivers the damage that the store's callers meet. Each report has one receiver.
func (m Mender) Reports() <-chan *DamagedError { return m.s.reports }

func (s *Store) report(e *DamagedError) {
	select {
	case s.reports <- e:
	default:
	}
}

// ShardOfKey returns the shard of a segment, a manifest or an index object.
func ShardOfKey(key string) (meta.ShardID, bool) {
	o, ok := parseObjectKey(key)
	return o.shard, ok
}

// Claims replaces the claims and level markers that are corrupt, and the markers that are missing.
func (m Mender) Claims(ctx context.Context) error {
	s := m.s
	if err := s.CheckClaim(ctx); err != nil {
		return err
	}
	claims, err := s.Claims(ctx)
	if err != nil {
		return err
	}
	marked, err := s.Markers(ctx)
	if err != nil {
		return err
	}
	roots, err := s.ListRoots(ctx)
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
		s.sawMarker(generation)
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
	found, err := m.s.load(ctx, key)
	if err == nil && bytes.Equal(found, data) || err != nil && !missingOrCorrupt(err) {
		return err
	}
	return m.s.putSmall(ctx, key, data)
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
