package tiering

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

const (
	markerMagic  = "varve level marker"
	markerSuffix = "-shared-objects.json"
	// MarkerLevel is the format level that a level marker stands for.
	MarkerLevel uint16 = 2
)

// markerText explains a level marker to an operator. Programs go by its key alone.
type markerText struct {
	Generation uint32 `json:"generation"`
	Level      uint16 `json:"level"`
	Feature    string `json:"feature"`
}

// MarkerKey is the key of a generation's level marker. The marker says that the generation has
// published a root and may have written packs. It lies among the claims because the releases
// that cannot read packs refuse a prefix with an unknown key there.
func MarkerKey(generation uint32) string {
	return claimFolder + meta.Hex(uint64(generation)) + markerSuffix
}

// ParseMarkerKey is the strict inverse of [MarkerKey].
func ParseMarkerKey(key string) (generation uint32, ok bool) {
	n, err := meta.ParseHex[uint64](strings.TrimSuffix(strings.TrimPrefix(key, claimFolder), markerSuffix))
	return uint32(n), err == nil && n <= math.MaxUint32 && MarkerKey(uint32(n)) == key
}

func encodeMarker(generation uint32) ([]byte, error) {
	return encodeDocument(markerMagic, &markerText{generation, MarkerLevel, "shared-objects"})
}

// PutMarker stores the level marker of the store's generation. The generation's first root must
// be published before. It can be repeated.
func (s *Store) PutMarker(ctx context.Context) error {
	generation := s.Generation()
	if generation == 0 {
		return meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", s.bucket.Location())
	}
	b, err := encodeMarker(generation)
	if err == nil {
		err = s.putSmall(ctx, MarkerKey(generation), b)
	}
	if err == nil {
		s.marked.Store(generation)
	}
	return err
}

// Markers lists the generations that have a level marker, oldest first.
func (s *Store) Markers(ctx context.Context) (generations []uint32, err error) {
	for info, err := range s.bucket.List(ctx, claimFolder, "") {
		if err != nil {
			return nil, err
		}
		if generation, ok := ParseMarkerKey(info.Key); ok {
			generations = append(generations, generation)
		}
	}
	slices.Sort(generations)
	return generations, nil
}

// HasPacks reports whether this store has seen the level marker of its generation. It sends no
// request: every check of the claim looks for the marker.
func (s *Store) HasPacks() bool {
	generation := s.Generation()
	return generation != 0 && s.marked.Load() == generation
}

// sawMarker records a marker that a listing of the claims has shown. It ignores that of a later
// generation, whose claim may be taken back.
func (s *Store) sawMarker(generation uint32) {
	if own := s.Generation(); generation > s.marked.Load() && (own == 0 || generation <= own) {
		s.marked.Store(generation)
	}
}
