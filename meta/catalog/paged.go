package catalog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// etcd needs about 230 bytes of memory for each key, whatever its value. The folders that grow with the number of streams
// therefore keep their cold rows in compressed pages. The files paged*.go hide that from the rest of the catalog: a
// pagedKV behaves as the store beneath it would without pages.
//
//   - Pages partition each folder. A page is never changed, only replaced under a new key.
//   - A write makes an ordinary key, which is called loose. A delete writes a loose marker. Only packing removes a loose key,
//     and it replaces the covering page in the same transaction.
//   - A read takes loose keys and pages at one revision. A loose key wins over a page. A page that is missing or damaged
//     is a meta.ErrCorrupt, never an absent row.
//   - A comparison is evaluated on such a read, and replaced by guards which hold only while that read is current.
//   - All this begins with the transaction that creates keyPagesEnabled. Earlier rows are valid loose keys.
//
// It differs from a plain store in these ways. In a paged folder, it refuses leases, keys with a NUL byte and values that
// begin with looseTag, and it reports [kvstore.KeyValue.Created] only if the folder asks for it. Two concurrent deletes of one row
// may both move the revision and reach a watch. A range or a prefix must not extend from outside into a paged folder.
const (
	keyPagesEnabled = rowpage.Dir + "enabled"
	keyPagesBehind  = rowpage.Dir + "behind" // It exists while packing does not keep up.
)

// pagedFolder is a folder whose rows are packed.
type pagedFolder struct {
	prefix string
	// created keeps [kvstore.KeyValue.Created], for which each put must read and guard the row that it replaces.
	created bool
	// byTime says that the keys begin with a time, and are mostly deleted from the front.
	byTime bool
}

var pagedFolders = [...]pagedFolder{
	{prefix: dirDeadlines, byTime: true},
	{prefix: dirExpiries, byTime: true},
	{prefix: dirStreams, created: true},
	{prefix: dirShards},
	{prefix: dirLifetimes},
	{prefix: dirCuts},
	{prefix: dirTombstones},
	{prefix: dirPurges, created: true},
	{prefix: dirPackPurges},
}

// folderOf returns the paged folder of a key or a prefix, or nil.
func folderOf(key string) *pagedFolder {
	for i := range pagedFolders {
		if strings.HasPrefix(key, pagedFolders[i].prefix) {
			return &pagedFolders[i]
		}
	}
	return nil
}

// spansPages reports whether a prefix that is in no paged folder covers one, or the keys of pages.
func spansPages(prefix string) bool {
	return strings.HasPrefix(rowpage.Dir, prefix) || slices.ContainsFunc(pagedFolders[:], func(f pagedFolder) bool {
		return len(prefix) < len(f.prefix) && strings.HasPrefix(f.prefix, prefix)
	})
}

func errSpansPages(prefix string) error {
	return meta.Invalidf("catalog prefix %q covers paged folders: name one folder", prefix)
}

// end is the upper bound of the folder's last page.
func (f *pagedFolder) end() string { return strings.TrimSuffix(f.prefix, "/") + "0" } // '0' follows '/'.

// pagesPrefix begins the keys of the folder's pages, and no others.
func (f *pagedFolder) pagesPrefix() string { return rowpage.Dir + strings.TrimSuffix(f.prefix, "/") }

// pinned reports whether a row stays loose. Those of served shards do, so that a failover reads no page.
func (f *pagedFolder) pinned(value []byte) bool {
	return f.prefix == dirShards && bytes.Contains(value, []byte(`"state":"`+ShardServed+`"`))
}

// pagedKV is the store as the catalog sees it.
type pagedKV struct {
	kvstore.KV // The store beneath.

	// enabled is the mode that was seen last. It only saves requests, because a store can be rewound: writes
	// compare keyPagesEnabled, and reads judge it at their own revision.
	enabled  atomic.Bool
	checked  atomic.Bool // The store had no pages when it was last asked.
	codec    rowpage.Codec
	cache    rowpage.Cache
	throttle pagingThrottle
	imported atomic.Int64 // The rows that imports have written since they last packed.
}

func newPagedKV(kv kvstore.KV) *pagedKV { return &pagedKV{KV: kv, codec: rowpage.NewCodec()} }

// The value of a loose key is the row's own, or looseTag alone for a marker, or looseTag, the revision of the row's
// creation as a uvarint, and the row's value. That revision is 0 if it is the one of the write.
const looseTag = 0xff

func marker(key string) kvstore.Op { return kvstore.Op{Key: key, Value: []byte{looseTag}} }

func isMarker(value []byte) bool { return len(value) == 1 && value[0] == looseTag }

func withCreated(value []byte, created meta.Revision) []byte {
	return append(binary.AppendUvarint([]byte{looseTag}, uint64(created)), value...)
}

// looseRow returns the row that a loose key stands for. It reports false for a marker.
func (f *pagedFolder) looseRow(kv kvstore.KeyValue) (_ kvstore.KeyValue, present bool, _ error) {
	if isMarker(kv.Value) {
		return kvstore.KeyValue{}, false, nil
	}
	if len(kv.Value) > 0 && kv.Value[0] == looseTag {
		created, size := binary.Uvarint(kv.Value[1:])
		if size <= 0 {
			return kvstore.KeyValue{}, false, corrupt(kv, errors.New("the revision of its creation is invalid"))
		}
		kv.Value = kv.Value[1+size:]
		kv.Created = meta.Revision(created)
		if created == 0 {
			kv.Created = kv.Mod
		}
	}
	if !f.created {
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
