package pack

import (
	"bytes"
	"cmp"
	"math"
	"strings"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
)

// Folders at the top of a bucket's prefix.
const (
	Folder     = "packs/" // holds packs, index parts and the drafts of roots
	RootFolder = "roots/" // holds the published roots
)

// Kind is the type of an object below [Folder].
type Kind uint8

// The values are stored in index parts.
const (
	Uploaded  Kind = 1 // a pack that a leader uploaded
	Rewritten Kind = 2 // a pack that the compactor or a restore wrote
	Part      Kind = 3 // an index part
	Draft     Kind = 4 // a root under the key that the catalog names
)

// String returns the name of the kind's folder, or "" for an invalid kind.
func (k Kind) String() string {
	switch k {
	case Uploaded:
		return "uploaded"
	case Rewritten:
		return "rewritten"
	case Part:
		return "index"
	case Draft:
		return "drafts"
	}
	return ""
}

// IsPack reports whether objects of the kind hold slices.
func (k Kind) IsPack() bool { return k == Uploaded || k == Rewritten }

func (k Kind) suffix() string {
	switch k {
	case Part:
		return ".part"
	case Draft:
		return ".root"
	}
	return ".pack"
}

// Key names an object below [Folder]. The zero value names none.
type Key struct {
	Generation uint32 // of the claim under which the object was written
	Kind       Kind
	// Number is the time of the upload, in microseconds, for an [Uploaded] pack. For the other
	// kinds it is the number of the root for which the object was written.
	Number uint64
	ID     uuid.UUID
}

// IsZero reports whether k names no object.
func (k Key) IsZero() bool { return k == Key{} }

// Compare orders keys by generation, kind, number and id.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Generation, o.Generation), cmp.Compare(k.Kind, o.Kind), cmp.Compare(k.Number, o.Number), bytes.Compare(k.ID[:], o.ID[:]))
}

// Prefix returns the folder of one generation's objects of one kind.
func Prefix(generation uint32, kind Kind) string {
	return Folder + meta.Hex(uint64(generation)) + "/" + kind.String() + "/"
}

// String returns the object's key in the bucket.
func (k Key) String() string {
	return Prefix(k.Generation, k.Kind) + meta.Hex(k.Number) + "-" + k.ID.String() + k.Kind.suffix()
}

// ParseKey is the strict inverse of [Key.String]. Errors are [meta.ErrInvalid].
func ParseKey(s string) (Key, error) {
	if parts := strings.Split(s, "/"); len(parts) == 4 {
		var k Key
		for kind := Uploaded; kind <= Draft; kind++ {
			if parts[2] == kind.String() {
				k.Kind = kind
			}
		}
		number, id, _ := strings.Cut(strings.TrimSuffix(parts[3], k.Kind.suffix()), "-")
		// A field that fails to parse is spelled differently by String.
		generation, _ := meta.ParseHex[uint64](parts[1])
		k.Generation = uint32(generation)
		k.Number, _ = meta.ParseHex[uint64](number)
		k.ID, _ = uuid.Parse(id)
		if k.Kind != 0 && k.String() == s {
			return k, nil
		}
	}
	return Key{}, meta.Invalidf("key %q is not a valid key of a pack, an index part or a draft root", s)
}

// MarshalText implements [encoding.TextMarshaler].
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (k *Key) UnmarshalText(b []byte) (err error) {
	*k, err = ParseKey(string(b))
	return err
}

// RootID names a published root. Numbers count from 1 in each generation.
type RootID struct {
	Generation uint32
	Number     uint64
}

// Compare orders roots from the oldest to the newest.
func (id RootID) Compare(o RootID) int {
	return cmp.Or(cmp.Compare(id.Generation, o.Generation), cmp.Compare(id.Number, o.Number))
}

// String returns the root's key in the bucket.
func (id RootID) String() string {
	return RootFolder + meta.Hex(uint64(id.Generation)) + "-" + meta.Hex(id.Number)
}

// ParseRootID is the strict inverse of [RootID.String]. Errors are [meta.ErrInvalid].
func ParseRootID(s string) (RootID, error) {
	name, ok := strings.CutPrefix(s, RootFolder)
	first, second, _ := strings.Cut(name, "-")
	generation, err1 := meta.ParseHex[uint64](first)
	number, err2 := meta.ParseHex[uint64](second)
	if !ok || err1 != nil || err2 != nil || generation > math.MaxUint32 || number == 0 {
		return RootID{}, meta.Invalidf("key %q is not a valid root key", s)
	}
	return RootID{uint32(generation), number}, nil
}
