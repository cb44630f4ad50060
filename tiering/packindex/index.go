package packindex

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
)

// Objects makes the requests that need the store's retries, counters and reports.
type Objects interface {
	// Exists asks for an object by its key.
	Exists(ctx context.Context, key string) (bool, error)
	// PutSmall stores an object that anyone may write. It succeeds if the same bytes are there
	// already, and fails with a [meta.ErrConflict] if other bytes are.
	PutSmall(ctx context.Context, key string, data []byte) error
	// Upload stores an object under a key that no other writer uses. It calls newKey for each attempt.
	Upload(ctx context.Context, data []byte, newKey func() (pack.Key, error)) (pack.Key, error)
	// CountUpload counts an object that holds records.
	CountUpload(bytes int64)
	// NewID returns a random id for an object.
	NewID() (uuid.UUID, error)
	// Damaged reports that n bytes of an object are corrupt, and returns a [meta.ErrCorrupt] that names them.
	Damaged(key string, at, n int64, cause error) error
}

// Claim is what the index needs to know of the store's claim on the bucket, and of the level markers.
// A generation's marker says that it has published a root and may have written packs.
type Claim interface {
	// Generation is that of the claim, or 0 if there is none.
	Generation() uint32
	// HasPacks reports, without a request, whether the marker of that generation has been seen.
	HasPacks() bool
	// FindMarker asks the bucket for the marker of a generation.
	FindMarker(ctx context.Context, generation uint32) (bool, error)
	// Markers lists the generations that have a marker.
	Markers(ctx context.Context) ([]uint32, error)
	// PutMarker stores the marker of the claim's generation.
	PutMarker(ctx context.Context) error
}

// Options are the parts of a store that an [Index] uses. All are required.
type Options struct {
	Bucket     bucket.Bucket
	Downloader *download.Downloader
	Objects    Objects
	Claim      Claim

	Parallel     int           // how many directories a search reads at once
	FetchFor     time.Duration // how long a refresh of the view may take without progress
	Grace        time.Duration // how long retired objects are kept for reads on other brokers
	DeleteWindow time.Duration // how long after a check of the claim a delete may be sent
	Now          func() time.Time
}

// Index finds the slices of shards in the packs of one bucket, and reads and writes packs, index parts
// and roots. It is safe for concurrent use.
type Index struct {
	opt       Options
	bucket    bucket.Bucket
	downloads *download.Downloader
	cache     *download.Cache
	objects   Objects
	claim     Claim

	fixed func(meta.ShardID) []pack.Entry // unless nil, it replaces the views

	current    atomic.Pointer[View] // nil until the first search
	refreshes  atomic.Uint64        // how many refreshes have begun
	refreshing chan struct{}        // holds a token while one runs
}

// New returns an index. It sends no request.
func New(o Options) *Index {
	return &Index{
		opt:        o,
		bucket:     o.Bucket,
		downloads:  o.Downloader,
		cache:      o.Downloader.Cache(),
		objects:    o.Objects,
		claim:      o.Claim,
		refreshing: make(chan struct{}, 1),
	}
}

// Restrict makes searches use the sorted entries that a function returns, instead of a view of the
// bucket. A restore does that to see one state of a bucket that may change. No other call may be running.
func (x *Index) Restrict(entries func(meta.ShardID) []pack.Entry) { x.fixed = entries }

// missing reports whether an error says that an object is not in the bucket.
func missing(err error) bool { return errors.Is(err, bucket.ErrNotExist) }
