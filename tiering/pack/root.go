package pack

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
)

const (
	// MaxRoot bounds the size of an encoded root.
	MaxRoot = 256 << 20

	rootMagic = "varve root"
)

// Root is one version of the index. It is read-only once it is encoded.
type Root struct {
	Generation uint32      `json:"generation"`
	Number     uint64      `json:"number"` // counts from 1 in each generation
	ID         uuid.UUID   `json:"id"`     // tells apart the drafts of one number
	Time       meta.Micros `json:"time"`   // when it was made

	Parts  []PartRef `json:"parts,omitempty"`  // ordered by shard, without overlap
	Packs  []Ref     `json:"packs,omitempty"`  // the indexed packs that are kept, ordered by [Key.Compare]
	Delete []Key     `json:"delete,omitempty"` // the objects to delete, ordered by [Key.Compare]
}

// Ref describes a pack.
type Ref struct {
	Key    Key   `json:"key"`
	Size   int64 `json:"size"`
	Slices int   `json:"slices,omitempty"` // the entries of its directory; 0 in a listing
	// Time is when the pack was written; 0 in a listing.
	Time meta.Micros `json:"time,omitempty"`
	// Partial says that the directory is damaged and the pack may hold more slices than the index
	// has of it. Such a pack is never deleted.
	Partial bool `json:"partial,omitempty"`
}

// Published returns the name under which the root is published.
func (r *Root) Published() RootID { return RootID{r.Generation, r.Number} }

// Draft returns the key under which the root is stored before the catalog commits it.
func (r *Root) Draft() Key { return Key{r.Generation, Draft, r.Number, r.ID} }

// PartOf returns the only part that can hold a shard's entries, or nil.
func (r *Root) PartOf(shard meta.ShardID) *PartRef {
	i := sort.Search(len(r.Parts), func(i int) bool { return r.Parts[i].Last.Compare(shard) >= 0 })
	if i == len(r.Parts) || r.Parts[i].First.Compare(shard) > 0 {
		return nil
	}
	return &r.Parts[i]
}

// Knows reports whether the root lists a pack as indexed or for deletion, so that a reader need
// not consult its directory.
func (r *Root) Knows(key Key) bool {
	_, indexed := slices.BinarySearchFunc(r.Packs, key, func(p Ref, k Key) int { return p.Key.Compare(k) })
	_, deleted := slices.BinarySearchFunc(r.Delete, key, Key.Compare)
	return indexed || deleted
}

func (r *Root) validate() error {
	if r.Number == 0 {
		return errors.New("its number is 0")
	}
	for i, k := range r.Delete {
		if k.Kind.String() == "" || i > 0 && r.Delete[i-1].Compare(k) >= 0 {
			return fmt.Errorf("the object to delete %s is invalid or out of order", k)
		}
	}
	deleted := func(k Key) bool {
		_, found := slices.BinarySearchFunc(r.Delete, k, Key.Compare)
		return found
	}
	for i, p := range r.Parts {
		if p.Key.Kind != Part || p.Entries < 1 || p.TableAt < 1 || p.Size > maxObject || p.Size < FooterSize || p.TableAt > p.Size-FooterSize ||
			p.First.Compare(p.Last) > 0 || i > 0 && r.Parts[i-1].Last.Compare(p.First) >= 0 || deleted(p.Key) {
			return fmt.Errorf("index part %s is invalid, out of order or listed for deletion", p.Key)
		}
	}
	for i, p := range r.Packs {
		if !p.Key.Kind.IsPack() || p.Size < 0 || p.Slices < 0 || i > 0 && r.Packs[i-1].Key.Compare(p.Key) >= 0 || deleted(p.Key) {
			return fmt.Errorf("pack %s is invalid, out of order or listed for deletion", p.Key)
		}
	}
	return nil
}

// Encode returns the root's bytes, which are the same for the draft and the published copy.
// Errors are [meta.ErrInvalid].
func (r *Root) Encode() ([]byte, error) {
	body, err := json.Marshal(r)
	if err == nil {
		err = r.validate()
	}
	b := fmt.Appendf(nil, `{"magic":%q,"version":%d,"crc32c":"%08x","body":%s}`+"\n", rootMagic, version, rootChecksum(version, body), body)
	if err == nil && len(b) > MaxRoot {
		err = fmt.Errorf("it has %d bytes, and the limit is %d", len(b), MaxRoot)
	}
	if err != nil {
		return nil, meta.Invalidf("root %s: %v", r.Published(), err)
	}
	return b, nil
}

// rootChecksum covers the version, so that a damaged one is not taken for a later format.
func rootChecksum(version int, body []byte) uint32 {
	return crc.Update(crc.Sum(fmt.Append(nil, version)), body)
}

// DecodeRoot is the strict inverse of [Root.Encode]. Errors are [meta.ErrCorrupt] or
// [meta.ErrFormatLevel].
func DecodeRoot(b []byte) (*Root, error) {
	var doc struct {
		Magic   string          `json:"magic"`
		Version int             `json:"version"`
		CRC     string          `json:"crc32c"`
		Body    json.RawMessage `json:"body"`
	}
	if err := json.Unmarshal(b, &doc); err != nil {
		return nil, meta.Errorf(meta.ErrCorrupt, "root: %v", err)
	}
	switch got := fmt.Sprintf("%08x", rootChecksum(doc.Version, doc.Body)); {
	case doc.Magic != rootMagic:
		return nil, meta.Errorf(meta.ErrCorrupt, "not a root: its magic is %.40q", doc.Magic)
	case got != doc.CRC:
		return nil, meta.Errorf(meta.ErrCorrupt, "root: checksum mismatch: got %s, want %.16q", got, doc.CRC)
	case doc.Version != version:
		return nil, meta.Errorf(meta.ErrFormatLevel, "a root has version %d: this build reads %d; start a newer build", doc.Version, version)
	}
	r := new(Root)
	if err := json.Unmarshal(doc.Body, r); err != nil {
		return nil, meta.Errorf(meta.ErrCorrupt, "root: %v", err)
	}
	again, err := r.Encode()
	if err != nil {
		return nil, meta.Errorf(meta.ErrCorrupt, "%v", err)
	}
	if !bytes.Equal(again, b) {
		return nil, meta.Errorf(meta.ErrCorrupt, "root %s is not in canonical encoding", r.Published())
	}
	return r, nil
}

// shardText spells a shard as manifests do.
type shardText struct {
	Namespace   string `json:"namespace"`
	Name        string `json:"name"`
	Incarnation string `json:"incarnation"`
	Shard       uint32 `json:"shard"`
}

func spellShard(s meta.ShardID) shardText {
	return shardText{s.Stream.Namespace, s.Stream.Name, meta.Hex(s.Incarnation), s.Shard}
}

func (t shardText) id() (meta.ShardID, error) {
	incarnation, err := meta.ParseHex[meta.Incarnation](t.Incarnation)
	return meta.ShardID{Stream: meta.StreamName{Namespace: t.Namespace, Name: t.Name}, Incarnation: incarnation, Shard: t.Shard}, err
}

type partText struct {
	Key      Key       `json:"key"`
	Size     int64     `json:"size"`
	TableAt  int64     `json:"table_at"`
	TableCRC uint32    `json:"table_crc32c"`
	Entries  int       `json:"entries"`
	First    shardText `json:"first"`
	Last     shardText `json:"last"`
}

// MarshalJSON implements [json.Marshaler].
func (r PartRef) MarshalJSON() ([]byte, error) {
	return json.Marshal(partText{r.Key, r.Size, r.TableAt, r.TableCRC, r.Entries, spellShard(r.First), spellShard(r.Last)})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *PartRef) UnmarshalJSON(b []byte) error {
	var t partText
	if err := json.Unmarshal(b, &t); err != nil {
		return err
	}
	first, err1 := t.First.id()
	last, err2 := t.Last.id()
	*r = PartRef{t.Key, t.Size, t.TableAt, t.TableCRC, t.Entries, first, last}
	return errors.Join(err1, err2)
}
