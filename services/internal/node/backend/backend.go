package backend

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/security/certs"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs"
)

// Options say what a [Backend] opens. Config, Logger, Registry and Group are required.
type Options struct {
	Config   *run.Config
	Logger   *slog.Logger
	Registry prometheus.Registerer
	Group    *run.Group       // owns the goroutine that watches the claim
	Now      func() time.Time // nil means time.Now
	Step     func(string)     // is told what the start is waiting for; may be nil

	// Certs secure the catalog's connections. If nil, those that Config names are loaded once.
	Certs *certs.Source
	// KV and Bucket replace those that Config names. The caller closes them.
	KV     kvstore.KV
	Bucket bucket.Bucket
	// FS holds the write-ahead log. Nil means the operating system's file system.
	FS vfs.FS
	// Shared says that other brokers use KV too.
	Shared bool
	// ShortLog is passed to the embedded catalog; see [etcdkv.Options].
	ShortLog bool
	// BucketMeter, if set, is told of requests to the bucket that fail or take long.
	BucketMeter *fitness.Meter
	// Opened, if set, is called with the catalog's store before its first use, unless KV is set.
	Opened func(*etcdkv.Store)

	// TuneCatalog and TuneStore may change options for which Config has no setting.
	TuneCatalog func(*catalog.Options)
	TuneStore   func(*tiering.Options)
}

// Backend is the catalog and the bucket of one process. Its fields are nil until the step that
// opens them has succeeded. It is opened and closed by one goroutine.
type Backend struct {
	KV      kvstore.KV
	Etcd    *etcdkv.Store // the same as KV, or nil if the caller supplied KV
	Bucket  *Bucket
	Catalog *catalog.Catalog
	Store   *tiering.Store

	opts Options
	// joined is Catalog for other goroutines.
	joined atomic.Pointer[catalog.Catalog]
	// revision is the newest one that the catalog has answered with. It is allocated separately, so that a Store
	// does not keep the whole server in memory.
	revision *atomic.Int64
}

// New returns a backend that has opened nothing yet.
func New(o Options) *Backend {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Step == nil {
		o.Step = func(string) {}
	}
	return &Backend{revision: new(atomic.Int64), KV: o.KV, opts: o}
}

// Open opens the catalog and the bucket and joins their cluster, or creates one if both are
// empty. The caller calls Close even if Open fails.
func (b *Backend) Open(ctx context.Context) error {
	if err := b.OpenKV(ctx); err != nil {
		return err
	}
	b.opts.Step("reading the catalog and checking the bucket")
	if err := b.checkBucketDirectory(ctx); err != nil {
		return err
	}
	if err := b.OpenBucket(ctx); err != nil {
		return err
	}
	return b.join(ctx)
}

// OpenKV prepares the data directory and starts this broker's catalog member, or connects to
// the members on other brokers.
func (b *Backend) OpenKV(ctx context.Context) (err error) {
	if b.KV != nil {
		return nil
	}
	cfg := b.opts.Config
	if b.opts.Certs == nil {
		if b.opts.Certs, err = LoadCerts(cfg, b.opts.Logger); err != nil {
			return err
		}
	}
	if err := prepareData(cfg); err != nil {
		return err
	}
	b.opts.Step("waiting for the catalog, which needs more than half of its members")
	if len(cfg.Catalog.Endpoints) > 0 {
		b.Etcd, err = etcdkv.Connect(ctx, etcdkv.ConnectOptions{Endpoints: cfg.Catalog.Endpoints, Security: b.security(), Timeout: cfg.Catalog.Wait})
	} else {
		b.Etcd, err = b.openMember(ctx)
	}
	if err == nil {
		b.KV = b.Etcd
		if b.opts.Opened != nil {
			b.opts.Opened(b.Etcd)
		}
	}
	return err
}

func (b *Backend) memberOptions() etcdkv.Options {
	cfg := b.opts.Config
	o := etcdkv.Options{Dir: filepath.Join(cfg.Data, "catalog"), SegmentBytes: 2 << 20, Log: b.opts.Logger.With("part", "etcd"), ShortLog: b.opts.ShortLog}
	o.Quota, o.NeedsHistory = int64(cfg.Catalog.Quota), b.takingSnapshot
	o.ReserveBytes = 32 << 20
	// A lone member has no name of its own, so that it can later become one of several.
	if c := &cfg.Catalog; len(c.Members) > 0 {
		o.Name, o.StartTimeout = cfg.Broker, c.Wait
		o.Heartbeat, o.ElectionTimeout = c.Heartbeat, c.Election
		o.Network = &etcdkv.Network{ListenClients: c.Listen, ListenPeers: cmp.Or(c.Peer, c.Members[cfg.Broker]), Members: c.Members, Join: c.Join}
		if o.Network.Security = b.security(); o.Network.Security != nil {
			o.Network.Certificate, o.Network.Key, o.Network.CA = b.opts.Certs.Files()
		}
	}
	return o
}

// OpenBucket opens the bucket. It refuses writes until [Bucket.Admit] is called.
func (b *Backend) OpenBucket(ctx context.Context) (err error) {
	raw := b.opts.Bucket
	if raw == nil {
		raw, err = openBucket(ctx, b.opts.Config)
	}
	if errors.Is(err, unix.EROFS) || errors.Is(err, unix.EMFILE) {
		return withAdvice(err)
	}
	if err != nil {
		return err
	}
	b.Bucket = newBucket(raw, b.opts.Logger, b.opts.Registry)
	if b.opts.BucketMeter != nil {
		b.Bucket.gate.Bucket = watched{b.Bucket.meter, b.opts.BucketMeter}
	}
	return nil
}

// OpenCatalog returns the catalog in KV. The error is a [meta.ErrNotFound] if KV is empty.
func (b *Backend) OpenCatalog(ctx context.Context) (*catalog.Catalog, error) {
	o := catalog.Options{Now: b.opts.Now, Features: Features(b.opts.Config)}
	// etcd reports a lost write after 5 s and two election timeouts, and time must be left to repeat it.
	o.Retry = 8*time.Second + 2*max(b.opts.Config.Catalog.Election, time.Second)
	if b.opts.TuneCatalog != nil {
		b.opts.TuneCatalog(&o)
	}
	return catalog.Open(ctx, startKV{b.KV, b.revision}, o)
}

// Features returns the features that this program implements, each with its format level.
func Features(cfg *run.Config) map[string]uint16 {
	features := catalog.KnownFeatures()
	for name, level := range cfg.Test.Features {
		features[name] = uint16(level)
	}
	return features
}

// NewStore returns a store on the bucket for a cluster. The caller closes it, unless it
// assigns it to the Store field.
func (b *Backend) NewStore(id meta.ClusterID) (*tiering.Store, error) {
	cfg := b.opts.Config
	cache := filepath.Join(cfg.Data, "cache")
	o := tiering.Options{
		Bucket: b.Bucket.gate, Cluster: id, CacheBytes: int64(cfg.CacheMemory), Grace: cfg.SweepGrace,
		DiskDir: cache, DiskBytes: int64(cfg.CacheDisk),
		DiskFree: func() (uint64, error) {
			if free, err := vfs.OS().Free(cache); err == nil {
				return free, nil // The cache may be on a volume of its own.
			}
			return vfs.OS().Free(cfg.Data)
		},
		Events: b.Bucket.events(), Now: b.opts.Now,
	}
	if strings.HasPrefix(b.Bucket.Location(), "dir:") {
		o.DiskBytes = 0 // The bucket is on a local disk already.
	}
	if b.opts.TuneStore != nil {
		b.opts.TuneStore(&o)
	}
	return tiering.New(o)
}

// HasLog reports whether a broker has run in the data directory.
func (b *Backend) HasLog() bool { return hasLog(b.opts.FS, b.opts.Config.Data) }

// Close closes what the backend has opened. The tasks of the group must have ended.
func (b *Backend) Close() error {
	if b.Store != nil {
		_ = b.Store.Close() // It holds only caches.
	}
	if b.Bucket != nil && b.opts.Bucket == nil {
		_ = b.Bucket.gate.Close() // Every write has been completed or reported as failed.
	}
	if b.Etcd != nil {
		return b.Etcd.Close()
	}
	return nil
}

// takingSnapshot reports whether any broker may be reading an old revision for a snapshot.
func (b *Backend) takingSnapshot(ctx context.Context) bool {
	cat := b.joined.Load()
	if cat == nil {
		return true
	}
	rows, err := cat.Snapshots().List(ctx)
	return err != nil || slices.ContainsFunc(rows, func(r catalog.SnapshotRow) bool { return r.State == catalog.SnapshotTaking })
}
