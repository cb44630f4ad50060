package download

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/diskcache"
	"github.com/varve-io/varve/tiering/internal/stall"
)

// ErrUnreadable marks a range whose object is in an archived storage class.
var ErrUnreadable = meta.Errorf(meta.ErrUnavailable, "archived records cannot be read")

// Options configure a [Downloader]. It applies no defaults: those are part of the store's options.
type Options struct {
	Bucket   bucket.Bucket
	Slots    *SlotPool
	ProbeKey string // A key that may be read to see whether the bucket responds. It need not exist.

	CacheBytes int64 // Memory for cached pieces and read-ahead; negative for no cache.
	ReadAhead  int   // The most blocks that a scan requests ahead; negative for none.

	Disk       *diskcache.Cache           // It may be nil. The caller closes it.
	DiskFolder func(object string) string // It returns the folder of the disk cache for an object.

	GetTimeout time.Duration // How long one request may make no progress.
	FetchFor   time.Duration // How long a download may make no progress, over all its attempts.
	// Retry calls attempt until it succeeds or is not worth repeating, and returns its last result.
	Retry func(ctx context.Context, attempt func() ([]byte, error)) ([]byte, error)
}

// Downloader reads from one bucket. It is safe for concurrent use.
type Downloader struct {
	opt     Options
	cache   *Cache
	times   latencyTracker
	pacer   *pacer
	streams streamTracker

	gets     atomic.Uint64
	getBytes atomic.Uint64
}

// New returns a downloader. It sends no request.
func New(o Options) *Downloader {
	return &Downloader{
		opt:   o,
		cache: newCache(o.CacheBytes, o.Disk, o.DiskFolder),
		pacer: newPacer(),
	}
}

// Cache returns the memory cache.
func (d *Downloader) Cache() *Cache { return d.cache }

// Appending reports that appends were committed, so that read-ahead yields to them for a while.
func (d *Downloader) Appending() { d.pacer.commit() }

// Close refuses new shared downloads, cancels the running ones and waits for them.
func (d *Downloader) Close() { d.cache.close() }

// Stats describe a downloader.
type Stats struct {
	// Counts since it was made.
	Gets      uint64
	GetBytes  uint64
	Hits      uint64
	Misses    uint64
	Evictions uint64

	// Its present state.
	CacheBytes    int64
	InFlight      int64 // Pieces that are being downloaded for the cache.
	AheadBytes    int64 // The used part of the budget for read-ahead.
	ReservedBytes int64 // The part of AheadBytes that is held outside the cache.
	Streams       int   // Ranges that are being sent to clients without caching.
}

// Stats returns the current values.
func (d *Downloader) Stats() Stats {
	stats := d.cache.stats()
	stats.Gets = d.gets.Load()
	stats.GetBytes = d.getBytes.Load()
	stats.Streams = d.streams.count()
	return stats
}

// Fetch is [Downloader.Download] that tries the disk cache first. The range begins at key.At.
func (d *Downloader) Fetch(ctx context.Context, object string, key CacheKey, n int64, check func([]byte) error) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, meta.Errorf(meta.ErrUnavailable, "download of %s: %w", object, context.Cause(ctx))
	}
	if data := d.cache.readDisk(key, n, check); data != nil {
		return data, nil
	}
	return d.Download(ctx, object, key.At, n, check)
}

// Download reads a range from the bucket, with retries, and verifies it with check. A corrupt range is
// read a second time, because it may have been damaged in transit.
func (d *Downloader) Download(ctx context.Context, object string, at, n int64, check func([]byte) error) ([]byte, error) {
	ctx, cancel := stall.WithTimeout(ctx, d.opt.FetchFor)
	defer cancel()
	data, err := d.downloadOnce(ctx, object, at, n, check)
	if errors.Is(err, meta.ErrCorrupt) {
		data, err = d.downloadOnce(ctx, object, at, n, check)
	}
	// Other refusals stay as they are. Readers must outlast them, as during a rotation of credentials.
	if errors.Is(err, bucket.ErrArchived) {
		return nil, meta.Errorf(ErrUnreadable, "%w", err)
	}
	return data, err
}

// downloadOnce retries until it has one response, and verifies that.
func (d *Downloader) downloadOnce(ctx context.Context, object string, at, n int64, check func([]byte) error) ([]byte, error) {
	data, err := d.opt.Retry(ctx, func() ([]byte, error) {
		return d.get(ctx, object, n, func(ctx context.Context) ([]byte, error) {
			return d.opt.Bucket.Get(ctx, object, at, n)
		})
	})
	if err != nil {
		return nil, err
	}
	if int64(len(data)) != n {
		return nil, meta.Errorf(meta.ErrCorrupt, "got %d of %d bytes", len(data), n)
	}
	if err := check(data); err != nil {
		return nil, err
	}
	return data, nil
}

// Load reads a whole object of at most limit bytes from the bucket, with retries.
func (d *Downloader) Load(ctx context.Context, object string, limit int64) ([]byte, error) {
	return d.opt.Retry(ctx, func() ([]byte, error) {
		return d.get(ctx, object, 0, func(ctx context.Context) ([]byte, error) {
			data, _, err := d.opt.Bucket.Load(ctx, object, limit)
			return data, err
		})
	})
}
