package tiering

import (
	"context"
	"crypto/rand"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/diskcache"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/packindex"
	"github.com/varve-io/varve/tiering/segment"
)

// Options shape a [Store]. Bucket and Cluster are required; zero elsewhere means
// the default.
type Options struct {
	Bucket  bucket.Bucket  // the prefix is the bucket's; closed by whoever made it
	Cluster meta.ClusterID // whose claims are ours

	CacheBytes int64 // memory for blocks and indexes; default 256 MiB, negative for none
	Downloads  int   // requests for cold reads at once; default 128
	ReadAhead  int   // most blocks fetched ahead of a scan; default 64, negative for none

	// What is asked for again and again is kept on a disk too: see package diskcache.
	DiskDir   string                 // the cache's alone; need not exist
	DiskBytes int64                  // default none
	DiskFree  func() (uint64, error) // bytes still free on that disk

	BlockSize int // of segments written; default segment.DefaultBlockSize

	// The next three limits do not end a transfer that is making progress.
	GetTimeout    time.Duration // of one request that reads, or puts a small object; default 30 s
	FetchFor      time.Duration // how long a download is tried in all; default 2 min
	UploadTimeout time.Duration // of one attempt to upload a segment; default 10 min
	RetryMax      time.Duration // longest pause between attempts; default 30 s

	DeleteWindow time.Duration // how long after a check of the claim a delete may be sent; default 5 s
	Grace        time.Duration // how long retired objects are kept for reads elsewhere; default 1 min, negative for none

	Now    func() time.Time // default time.Now; for the grace and the delete window
	Rand   io.Reader        // for object ids; default crypto/rand
	Events Events
	Twins  Twins
}

// Twins switch single rules off, for tests that must then fail.
type Twins struct {
	GarbageByAge time.Duration // above 0: any unnamed object is garbage once it was seen for that long
	CacheByName  bool          // cache keys leave the incarnation out

	// ManifestWidth, if above 0, makes [Store.Next] write index objects of so many entries instead of 1,024.
	ManifestWidth int
}

// Events are called as things happen; nil ones are skipped. They must not block.
type Events struct {
	UploadRetry   func(key string, err error, wait time.Duration) // an attempt failed and another follows
	UploadGivenUp func(key string, err error)                     // the object may exist and is nobody's
	Damaged       func(key string, err error)                     // an object did not verify, or is missing
	ClaimLost     func(err error)                                 // a check found the claim gone; nothing is deleted any more
	UnknownKey    func(key string)                                // a sweep met a key that belongs to nothing known
	Deleted       func(key string)
	DeleteFailed  func(key string, err error)
}

func (o Options) withDefaults() Options {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	num := func(n *int, v int) {
		if *n == 0 {
			*n = v
		}
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = 256 << 20
	}
	num(&o.Downloads, 128)
	num(&o.ReadAhead, 64)
	num(&o.BlockSize, segment.DefaultBlockSize)
	def(&o.GetTimeout, 30*time.Second)
	def(&o.FetchFor, 2*time.Minute)
	def(&o.UploadTimeout, 10*time.Minute)
	def(&o.RetryMax, 30*time.Second)
	def(&o.DeleteWindow, 5*time.Second)
	def(&o.Grace, time.Minute)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Rand == nil {
		o.Rand = rand.Reader
	}
	return o
}

func (o Options) validate() error {
	switch {
	case o.Bucket == nil:
		return meta.Invalidf("tiering: no bucket given")
	case o.Cluster == meta.ClusterID{}:
		return meta.Invalidf("tiering: no cluster id given")
	case o.DiskBytes > 0 && (o.DiskDir == "" || o.DiskFree == nil):
		return meta.Invalidf("tiering: a disk cache needs a directory and a function that reports its free space")
	case o.Downloads < 1:
		return meta.Invalidf("tiering: %d downloads at once: want 1 or more", o.Downloads)
	case o.GetTimeout < 0 || o.FetchFor < 0 || o.UploadTimeout < 0 || o.RetryMax < 0 || o.DeleteWindow < 0:
		return meta.Invalidf("tiering: a timeout is negative")
	}
	return nil
}

// Store is everything of one cluster in one bucket. Its own methods upload, read and collect the segments and
// manifests of shards. Each other subject has a type with its own state, which a method returns. Make it with [New].
type Store struct {
	opt       Options
	bucket    bucket.Bucket
	client    *client
	downloads *download.Downloader
	cache     *download.Cache    // The downloader's.
	slots     *download.SlotPool // The stores of salvagers share it.
	disk      *diskcache.Cache   // It may be nil.

	ownership  *Ownership
	packs      *packindex.Index
	auditor    *Auditor
	snapshots  *Snapshots
	tombstones *Tombstones

	summaries summaries
	idle      idlePositions
	held      atomic.Int64 // bytes of the blocks that readers keep
	deletes   deleter
	small     smallSegments

	backgroundParts atomic.Bool // A background job is uploading in parts.

	mu      sync.Mutex // guards what follows; never held over a request
	readers map[*Reader]struct{}
	uploads map[*upload]struct{}
	givenUp map[string]struct{}  // keys of uploads that no mark will ever name
	seen    map[string]time.Time // when a search for garbage first found an object; only for [Twins.GarbageByAge]
}

// New makes a store. It sends no request.
func New(o Options) (*Store, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	return newStore(o, download.NewSlotPool(o.Downloads)), nil
}

func newStore(o Options, slots *download.SlotPool) *Store {
	c := &client{opt: o, bucket: o.Bucket, reports: make(chan *DamagedError, maxReports)}
	s := &Store{
		opt:     o,
		bucket:  o.Bucket,
		slots:   slots,
		client:  c,
		readers: make(map[*Reader]struct{}),
		uploads: make(map[*upload]struct{}),
		givenUp: make(map[string]struct{}),
		seen:    make(map[string]time.Time),
	}
	s.disk = diskcache.Open(diskcache.Options{Dir: o.DiskDir, Limit: o.DiskBytes, Free: o.DiskFree, Now: o.Now})
	s.deletes.checking, s.deletes.limit = make(chan struct{}, 1), deleteBatch
	s.small.budget = o.CacheBytes / smallShare
	s.downloads = download.New(download.Options{
		Bucket:     o.Bucket,
		Slots:      slots,
		ProbeKey:   ProbeKey,
		CacheBytes: o.CacheBytes,
		ReadAhead:  o.ReadAhead,
		Disk:       s.disk,
		DiskFolder: diskFolder,
		GetTimeout: o.GetTimeout,
		FetchFor:   o.FetchFor,
		Retry: func(ctx context.Context, attempt func() ([]byte, error)) ([]byte, error) {
			return retry(ctx, c, o.FetchFor, attempt, untilRefused(), c.countGetRetry)
		},
	})
	s.cache = s.downloads.Cache()
	c.downloads = s.downloads
	s.ownership = newOwnership(c)
	s.packs = packindex.New(packindex.Options{
		Bucket:       o.Bucket,
		Downloader:   s.downloads,
		Objects:      c,
		Claim:        s.ownership,
		Parallel:     o.Downloads,
		FetchFor:     o.FetchFor,
		Grace:        s.Grace(),
		DeleteWindow: o.DeleteWindow,
		Now:          o.Now,
	})
	s.auditor = &Auditor{s: s}
	s.snapshots = &Snapshots{store: s}
	s.tombstones = &Tombstones{client: c, bucket: o.Bucket, proofs: make(map[meta.Tombstone]*tombstoneProof)}
	return s
}

// Ownership returns the store's claim on the bucket.
func (s *Store) Ownership() *Ownership { return s.ownership }

// PackIndex returns the index of the packs, which hold slices of many shards.
func (s *Store) PackIndex() *packindex.Index { return s.packs }

// Auditor returns the search for missing and damaged objects. It uses the store's cache; a [Salvager] does not.
func (s *Store) Auditor() *Auditor { return s.auditor }

// Mender returns what writes such objects again. The store must hold its claim.
func (s *Store) Mender() Mender { return Mender{s} }

// Snapshots returns the objects of the catalog's snapshots.
func (s *Store) Snapshots() *Snapshots { return s.snapshots }

// Tombstones returns the objects that record deleted streams.
func (s *Store) Tombstones() *Tombstones { return s.tombstones }

// Bucket returns the store's bucket, for objects whose format this package does not own.
func (s *Store) Bucket() bucket.Bucket { return s.bucket }

// Grace returns how long retired objects are kept for reads on other brokers.
func (s *Store) Grace() time.Duration { return max(s.opt.Grace, 0) }

// Appending tells of a commit of what clients append, so that scans hold back for a while.
func (s *Store) Appending() { s.downloads.Appending() }

// MakeRoom has the disk's cache give up files until that many bytes are free on its disk, or
// it holds nothing.
func (s *Store) MakeRoom(bytes uint64) { s.disk.MakeRoom(bytes) }

// Close ends running downloads and waits for them. Readers fail afterwards.
func (s *Store) Close() error {
	s.idle.close()
	s.downloads.Close()
	s.disk.Close()
	return nil
}

// Stats are counts since the store was made, unless they say otherwise.
type Stats struct {
	Gets, GetBytes         uint64 // ranged reads that were answered
	GetRetries             uint64
	Damaged                uint64 // reads that did not verify
	CacheHits, CacheMisses uint64
	Evictions              uint64
	Uploads, UploadBytes   uint64 // segments and packs, whole and verified
	UploadRetries          uint64
	UploadsGivenUp         uint64
	Manifests              uint64 // put, or found there already
	Deleted, DeleteFailed  uint64
	CacheBytes, InFlight   int64 // of now: bytes cached, downloads running
	Disk                   diskcache.Stats
}

type counters struct {
	getRetries, damaged                  atomic.Uint64
	uploads, uploadBytes, uploadRetries  atomic.Uint64
	givenUp, manifests, deleted, refused atomic.Uint64
}

// Stats returns the counts.
func (s *Store) Stats() Stats {
	c := &s.client.count
	reads := s.downloads.Stats()
	st := Stats{
		Gets: reads.Gets, GetBytes: reads.GetBytes, GetRetries: c.getRetries.Load(), Damaged: c.damaged.Load(),
		CacheHits: reads.Hits, CacheMisses: reads.Misses, Evictions: reads.Evictions,
		Uploads: c.uploads.Load(), UploadBytes: c.uploadBytes.Load(), UploadRetries: c.uploadRetries.Load(),
		UploadsGivenUp: c.givenUp.Load(), Manifests: c.manifests.Load(),
		Deleted: c.deleted.Load(), DeleteFailed: c.refused.Load(),
	}
	st.CacheBytes = reads.CacheBytes
	st.InFlight = reads.InFlight
	st.Disk = s.disk.Stats()
	return st
}
