package kvstore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

// LeaseID names a lease; zero means "none".
type LeaseID int64

// Errors of the port, next to meta.ErrUnavailable (nothing was applied),
// meta.ErrUnknown (may have been applied), meta.ErrExhausted (quota; nothing was
// applied) and meta.ErrInvalid (too many operations, too big).
var (
	// ErrCompacted says that a revision asked for is no longer kept.
	ErrCompacted = errors.New("revision compacted")
	// ErrFuture says that a revision asked for is not reached yet: the store was rewound.
	ErrFuture = errors.New("revision not reached")
	// ErrLease says that the lease does not exist (any more).
	ErrLease = errors.New("lease not found")
	// ErrClosed says that the store was closed.
	ErrClosed = errors.New("store closed")
)

// Limits of the port that both implementations enforce.
const (
	MaxOps          = 1024    // operations, and comparisons, of one transaction
	MaxRequestBytes = 4 << 20 // keys and values of one transaction
	MaxPage         = 10_000  // items of one page
)

// KV is the store beneath the catalog: linearizable reads and transactions over
// a flat, ordered key space with one global revision. Implementations are safe
// for concurrent use. Returned byte slices belong to the caller.
type KV interface {
	// Get reads one key, linearizably. found is false when it is absent. The
	// revision is the store's at the time of the read.
	Get(ctx context.Context, key string) (kv KeyValue, found bool, at meta.Revision, err error)
	// Range reads keys with a prefix in byte order, linearizably, or as of
	// r.Revision. Errors: ErrCompacted, ErrFuture.
	Range(ctx context.Context, r RangeRequest) (Page, error)
	// Commit applies all operations if all comparisons hold, atomically, at one
	// new revision, which concurrent transactions on other keys may share. No key may be written twice. An error that is not
	// meta.ErrUnknown means that nothing was applied and nothing will be.
	Commit(ctx context.Context, t Transaction) (Result, error)
	// Watch streams the changes of a prefix from a revision on (inclusive).
	Watch(ctx context.Context, prefix string, from meta.Revision) Watch
	// Lease makes a lease that ends when it is not kept alive for ttl (at least
	// one second); its keys are deleted then.
	Lease(ctx context.Context, ttl time.Duration) (LeaseID, error)
	// KeepAlive starts the lease's time anew; ErrLease when it is gone.
	KeepAlive(ctx context.Context, id LeaseID) error
	// Revoke ends a lease and deletes its keys; ErrLease when it is gone.
	Revoke(ctx context.Context, id LeaseID) error
	// Close releases everything; calls under way fail.
	Close() error
}

// KeyValue is one key as stored.
type KeyValue struct {
	Key     string
	Value   []byte
	Created meta.Revision // of this life of the key
	Mod     meta.Revision // of its last write
	Lease   LeaseID
}

// RangeRequest asks for keys with Prefix that lie strictly after After.
type RangeRequest struct {
	Prefix   string
	After    string        // empty: from the first; otherwise a full key with that prefix
	Limit    int           // 1 to MaxPage; 0 means MaxPage
	Revision meta.Revision // 0 means now; pages of one listing name the first page's
}

// Page is one part of a listing.
type Page struct {
	Items    []KeyValue
	Revision meta.Revision // the state that was read
	More     bool          // ask again with After = the last key and this Revision
}

// CompareKind says what a comparison looks at.
type CompareKind uint8

// The comparisons.
const (
	CompareMod     CompareKind = iota + 1 // Key's last write is at meta.Revision; 0 means absent
	CompareValue                          // Key is present with exactly Value
	ComparePresent                        // Key is present
	CompareEmpty                          // no key has the prefix Key
	// CompareNotAfter requires that no key with the prefix Key was last written after Revision. Only a [RangeComparer] knows it.
	CompareNotAfter
)

// RangeComparer is a [KV] that may know [CompareNotAfter]. On any other store, a catalog never packs its rows into
// pages. A KV that wraps another one passes the question on.
type RangeComparer interface {
	ComparesRanges() bool
}

// ComparesRanges reports whether a store knows [CompareNotAfter].
func ComparesRanges(kv KV) bool {
	r, ok := kv.(RangeComparer)
	return ok && r.ComparesRanges()
}

// Compare is one condition of a transaction.
type Compare struct {
	Kind     CompareKind
	Key      string
	Revision meta.Revision
	Value    []byte
}

// OfPrefix reports whether the comparison concerns all keys with a prefix.
func (c Compare) OfPrefix() bool { return c.Kind == CompareEmpty || c.Kind == CompareNotAfter }

// HoldsFor evaluates the comparison of a single key. The zero KeyValue stands for an absent one.
func (c Compare) HoldsFor(kv KeyValue) bool {
	switch c.Kind {
	case CompareMod:
		return kv.Mod == c.Revision
	case CompareValue:
		return kv.Mod != 0 && bytes.Equal(kv.Value, c.Value)
	default:
		return kv.Mod != 0
	}
}

// Unchanged is the comparison behind every "as it was read": the key's revision and
// its bytes (none when it was absent, revision 0). The bytes are for a store that
// was rewound: it counts the same revisions again, for other writes, and a
// transaction computed before must not take one of those for the row it had read.
func Unchanged(key string, at meta.Revision, value []byte) []Compare {
	guards := []Compare{{Kind: CompareMod, Key: key, Revision: at}}
	if at != 0 {
		guards = append(guards, Compare{Kind: CompareValue, Key: key, Value: value})
	}
	return guards
}

// Op writes or deletes one key. Deleting an absent key is no error and, alone,
// does not move the revision.
type Op struct {
	Key    string
	Value  []byte
	Lease  LeaseID
	Delete bool
	// Prefix, with Delete, deletes every key that begins with Key. No other operation of the
	// transaction may have such a key.
	Prefix bool
}

// Transaction is a conditional write.
type Transaction struct {
	If   []Compare
	Then []Op

	// A store that has used its quota still creates keys for an essential transaction, and for
	// another one until the part Reserve, from 0 to 1, of its reserve is used too.
	Essential bool
	Reserve   float64
	Grows     bool // It counts as creating keys, also if it requires none to be absent.
}

// CreatesKeys reports whether the space quota applies to the transaction. It does if the transaction is not essential,
// writes a key that it requires to be absent, and deletes none.
func (t Transaction) CreatesKeys() bool {
	if t.Essential || slices.ContainsFunc(t.Then, func(op Op) bool { return op.Delete }) {
		return false
	}
	return t.Grows || slices.ContainsFunc(t.If, func(c Compare) bool {
		return c.Kind == CompareMod && c.Revision == 0 && slices.ContainsFunc(t.Then, func(op Op) bool { return op.Key == c.Key })
	})
}

// Result is a transaction's outcome.
type Result struct {
	Applied  bool
	Revision meta.Revision       // of the write, or of the state that refused it
	Found    map[string]KeyValue // when refused: the compared keys that are present (not for CompareEmpty)
}

// Watch delivers changes in order. Every revision arrives whole. A watch that
// ends closes C; Err then says why: ErrCompacted (read everything and start
// anew), ErrFuture (the store was rewound), meta.ErrUnavailable, ErrClosed, or
// the context's error.
type Watch interface {
	C() <-chan Changes
	Err() error
	Close()
}

// Changes is what happened up to a revision. No events means: nothing happened
// to this prefix up to Revision.
type Changes struct {
	Revision meta.Revision
	Events   []Event
}

// Event is one key's change.
type Event struct {
	KV      KeyValue // when deleted: only Key and Mod
	Deleted bool
}

// CheckTransaction holds a transaction against the limits of the port and
// refuses (meta.ErrInvalid) one that writes a key twice.
func CheckTransaction(t Transaction) error {
	if len(t.Then) > MaxOps || len(t.If) > MaxOps {
		return meta.Invalidf("transaction of %d operations and %d comparisons: at most %d each", len(t.Then), len(t.If), MaxOps)
	}
	size := 0
	seen := make(map[string]struct{}, len(t.Then))
	for _, c := range t.If {
		size += len(c.Key) + len(c.Value)
	}
	for _, op := range t.Then {
		if op.Key == "" {
			return meta.Invalidf("transaction with an empty key")
		}
		if _, twice := seen[op.Key]; twice {
			return meta.Invalidf("transaction writes key %q twice", op.Key)
		}
		seen[op.Key] = struct{}{}
		size += len(op.Key) + len(op.Value)
	}
	if size > MaxRequestBytes {
		return meta.Invalidf("transaction of %d bytes: at most %d", size, MaxRequestBytes)
	}
	return checkPrefixes(t.Then)
}

// checkPrefixes refuses an operation on a prefix that is no delete, or that covers another's key.
func checkPrefixes(ops []Op) error {
	for i, op := range ops {
		if !op.Prefix {
			continue
		}
		if !op.Delete {
			return meta.Invalidf("transaction writes to prefix %q: a prefix can only be deleted", op.Key)
		}
		for j, other := range ops {
			if i != j && strings.HasPrefix(other.Key, op.Key) {
				return meta.Invalidf("transaction writes key %q twice", other.Key)
			}
		}
	}
	return nil
}
