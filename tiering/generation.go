package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// NextGeneration is the generation that a new cluster's claim will have, so that
// its catalog can be written before the claim is made. A prefix that another
// cluster owns is a [meta.ErrForeign], unless it is to be taken over.
func (s *Store) NextGeneration(ctx context.Context, takeover bool) (uint32, error) {
	claims, err := s.Claims(ctx)
	if err != nil {
		return 0, err
	}
	top := newest(claims)
	switch {
	case len(top) == 0:
		return 1, nil
	case len(top) == 1 && !top[0].Released && top[0].Cluster != s.opt.Cluster && !takeover:
		return 0, s.foreign(top[0])
	case top[0].Generation+1 == 0:
		return 0, meta.Errorf(meta.ErrExhausted, "claims below %s have reached the last generation; use another prefix", s.bucket.Location())
	}
	return top[0].Generation + 1, nil
}

// PackGeneration returns the highest generation that has a root or a level marker, or 0.
func (s *Store) PackGeneration(ctx context.Context) (generation uint32, err error) {
	markers, err := s.Markers(ctx)
	if err != nil {
		return 0, err
	}
	roots, err := s.ListRoots(ctx)
	for _, id := range roots {
		markers = append(markers, id.Generation)
	}
	return slices.Max(append(markers, 0)), err
}
