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
func (o *Ownership) PutMarker(ctx context.Context) error {
	generation := o.Generation()
	if generation == 0 {
		return meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", o.bucket.Location())
	}
	b, err := encodeMarker(generation)
	if err == nil {
		err = o.client.PutSmall(ctx, MarkerKey(generation), b)
	}
	if err == nil {
		o.marked.Store(generation)
	}
	return err
}

// Markers lists the generations that have a level marker, oldest first.
func (o *Ownership) Markers(ctx context.Context) (generations []uint32, err error) {
	for info, err := range o.bucket.List(ctx, claimFolder, "") {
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
func (o *Ownership) HasPacks() bool {
	generation := o.Generation()
	return generation != 0 && o.marked.Load() == generation
}

// FindMarker asks by key whether a generation has its level marker, and remembers it if so.
func (o *Ownership) FindMarker(ctx context.Context, generation uint32) (bool, error) {
	found, err := o.client.Exists(ctx, MarkerKey(generation))
	if found {
		o.sawMarker(generation)
	}
	return found, err
}

// sawMarker records a marker that a listing of the claims has shown. It ignores that of a later
// generation, whose claim may be taken back.
func (o *Ownership) sawMarker(generation uint32) {
	if own := o.Generation(); generation > o.marked.Load() && (own == 0 || generation <= own) {
		o.marked.Store(generation)
	}
}
