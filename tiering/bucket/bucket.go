package bucket

import (
	"context"
	"iter"
	"time"
)

// Bucket is an object store, or the part of one below a prefix. See the package
// documentation for what it promises.
type Bucket interface {
	// Put stores body under key. Nil means that the whole object is stored,
	// durable, and matched its checksum on arrival. The returned Info has the
	// size and the checksum of what was stored.
	//
	// Errors: ErrExists (IfAbsent, and the object is someone else's; a retried
	// write that turns out to have been stored the first time is a success),
	// ErrUnknown, ErrDenied, ErrUnavailable, ErrCorrupt (the bytes did not match
	// the announced size or checksum), ErrInvalid (key), and the body reader's
	// own error.
	Put(ctx context.Context, key string, body Body, opts PutOptions) (Info, error)

	// Get returns exactly the length bytes that start at offset, in a buffer
	// that belongs to the caller. They are not checked against a checksum:
	// whoever knows the blocks does that. length 0 returns an empty slice
	// without a request.
	//
	// Errors: ErrNotExist, ErrCorrupt (the object ends before offset+length),
	// ErrDenied, ErrUnavailable, ErrInvalid.
	Get(ctx context.Context, key string, offset, length int64) ([]byte, error)

	// Parts is Get for neighbouring ranges, of the given lengths from offset on, in
	// one request. It hands on each as soon as it is there, once, in order, in a
	// buffer of its length that room gave. What was handed on before an error is good.
	// Nothing more is handed on once ctx has ended.
	Parts(ctx context.Context, key string, offset int64, lengths []int64, room func(n int) []byte, each func(i int, p []byte)) error

	// Load returns a whole object of at most limit bytes, checked against the
	// checksum the store keeps with it, where there is one (Info.Checked).
	//
	// Errors: as Get, and ErrTooLarge.
	Load(ctx context.Context, key string, limit int64) ([]byte, Info, error)

	// Head describes an object. Errors: ErrNotExist, ErrDenied, ErrUnavailable,
	// ErrInvalid.
	Head(ctx context.Context, key string) (Info, error)

	// List yields the objects whose keys begin with prefix (any string, not only
	// whole folders), page by page. The keys of one folder come in byte order and
	// all keys below a folder come together, but folders have no fixed order.
	// After, unless it is empty, resumes a listing behind a key that it yielded;
	// that key need not exist any more.
	// Only Key and Size of an Info are set. A pair with an error is the last.
	// Objects put or deleted meanwhile may or may not be seen.
	List(ctx context.Context, prefix, after string) iter.Seq2[Info, error]

	// Delete removes keys, any number of them, in batches that the store takes.
	// Nil means that none of them exists any more. Otherwise the error is a
	// *DeleteError that names each key of which that isn't known; the rest is
	// gone. Calling again with those is always right.
	Delete(ctx context.Context, keys []string) error

	// Tidy removes what interrupted uploads of killed processes left behind and
	// which began more than age ago, and says how many there were. It never
	// touches an object. Only uploads below the bucket's own prefix count.
	Tidy(ctx context.Context, age time.Duration) (int, error)

	// Location is the URL of the bucket, without secrets, for messages.
	Location() string

	// Close releases connections and files. Calls that run must have ended.
	Close() error
}

// Presigner is a bucket whose objects others can read without credentials of their own.
type Presigner interface {
	// Presign returns a URL that answers GET requests for an object, and for ranges of
	// it, whoever sends them, until it expires. It asks nobody whether there is one.
	Presign(ctx context.Context, key string, expires time.Duration) (string, error)
}

// PutOptions says how an object is put. The zero value overwrites.
type PutOptions struct {
	// IfAbsent makes the put fail with ErrExists when the key is taken.
	IfAbsent bool
	// CRC32C is what the body's checksum must be, or nil if the caller does not
	// know it. The put fails with ErrCorrupt when the bytes do not match. It
	// spares a pass over a body made by [At].
	CRC32C *uint32
	// Parallel asks for a large body to be sent in parts over several connections. That
	// is faster where one connection is the limit, and costs a request for each part.
	// A store may ignore it.
	Parallel bool
}

// Info describes an object.
type Info struct {
	Key  string
	Size int64 // bytes
	// CRC32C is the checksum (Castagnoli) of the whole object as the store keeps
	// it, if Checked. A store or file system that keeps none leaves Checked
	// false.
	CRC32C  uint32
	Checked bool
}

// Sum adds up lengths; below 0 when one is, or when they are more than an int64 holds.
func Sum(lengths []int64) (total int64) {
	for _, n := range lengths {
		if total += n; n < 0 || total < 0 {
			return -1
		}
	}
	return total
}

// Fresh is the room of [Bucket.Parts] for who has no memory to use again.
func Fresh(n int) []byte { return make([]byte, n) }
