package paged

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	keyPagesEnabled = rowpage.Dir + "enabled"
	keyPagesBehind  = rowpage.Dir + "behind" // It exists while packing does not keep up.

	// pagesLevel is the format level that brought pages. It is the value of keyPagesEnabled.
	pagesLevel = "5"
)

// Store is a [kvstore.KV] that keeps the cold rows of some folders in pages. It is safe for concurrent use.
type Store struct {
	kvstore.KV // The store beneath.
	folders    layout

	// enabled is the mode that was seen last. It only saves requests, because a store can be rewound: writes
	// compare keyPagesEnabled, and reads judge it at their own revision.
	enabled  atomic.Bool
	checked  atomic.Bool // The store had no pages when it was last asked.
	codec    rowpage.Codec
	cache    rowpage.Cache
	throttle throttle
	imported atomic.Int64 // The rows that imports have written since they last packed.
}

// New wraps a store. The folders are a part of the stored format, so every user of the store must pass the same ones.
// Nothing is packed until a [Pager] runs.
func New(kv kvstore.KV, folders []Folder) *Store {
	return &Store{KV: kv, folders: folders, codec: rowpage.NewCodec()}
}

// The value of a loose key is the row's own, or looseTag alone for a marker, or looseTag, the revision of the row's
// creation as a uvarint, and the row's value. That revision is 0 if it is the one of the write.
const looseTag = 0xff

func marker(key string) kvstore.Op { return kvstore.Op{Key: key, Value: []byte{looseTag}} }

func isMarker(value []byte) bool { return len(value) == 1 && value[0] == looseTag }

func withCreated(value []byte, created meta.Revision) []byte {
	return append(binary.AppendUvarint([]byte{looseTag}, uint64(created)), value...)
}

// looseRow returns the row that a loose key stands for. It reports false for a marker.
func (f *Folder) looseRow(kv kvstore.KeyValue) (_ kvstore.KeyValue, present bool, _ error) {
	if isMarker(kv.Value) {
		return kvstore.KeyValue{}, false, nil
	}
	if len(kv.Value) > 0 && kv.Value[0] == looseTag {
		created, size := binary.Uvarint(kv.Value[1:])
		if size <= 0 {
			return kvstore.KeyValue{}, false, meta.Errorf(meta.ErrCorrupt, "catalog key %q: the revision of its creation is invalid", kv.Key)
		}
		kv.Value = kv.Value[1+size:]
		kv.Created = meta.Revision(created)
		if created == 0 {
			kv.Created = kv.Mod
		}
	}
	if !f.KeepsCreated {
		kv.Created = 0
	}
	return kv, true, nil
}

// packedRow returns a row of a page, with a value that belongs to the caller.
func packedRow(p *rowpage.Page, i int) kvstore.KeyValue {
	r := p.Row(i)
	return kvstore.KeyValue{Key: r.Key, Value: bytes.Clone(r.Value), Created: meta.Revision(r.Created), Mod: meta.Revision(r.Mod)}
}

// ErrDamagedPage is a [meta.ErrCorrupt] that concerns a range of keys. Unlike a damaged row, it does not mean that the
// stream in question is unusable, because the page may be one of another folder.
var ErrDamagedPage = meta.Errorf(meta.ErrCorrupt, "a page of the catalog is damaged")

// damagedPage is the error for the rows from lower up to upper.
func damagedPage(lower, upper string, why error) error {
	if errors.Is(why, meta.ErrFormatLevel) {
		return why
	}
	return meta.Errorf(ErrDamagedPage, "the catalog's page for the keys from %q up to %q is damaged (%v): "+
		"if other catalog members can read it, replace this member; otherwise restore the cluster from its bucket with `varve restore`", lower, upper, why)
}
