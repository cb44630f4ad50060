package run

import (
	"fmt"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// Config is everything a server can be told. See [Config.Bind] for the flags.
type Config struct {
	Broker    string // this process's place in the cluster
	Data      string // data directory
	Runtime   string // directory outside the data disk that a reboot empties; holds the witness of a running log
	Ephemeral bool   // dev only: a data directory that is removed at the end
	// Development is set for the brokers of "varve dev".
	Development bool

	Zone      string            // what fails together with this broker: a shard's copies lie in as many as there are
	Advertise string            // address that clients and other brokers are told; empty: Listen
	Copies    int               // of a shard, where there are as many brokers
	Reach     map[string]string // other brokers' addresses as this one sees them, where that is not what they tell
	Catalog   Catalog
	Auth      Auth
	Browsers  Browsers
	PushAllow []string // the hosts and address ranges that queues may call
	Kafka     Kafka
	Test      Test

	Listen   string // the one public address
	Admin    string // address of metrics and profiles; empty: metrics on Listen, no profiles
	Insecure bool   // the explicit word for listening beyond loopback without TLS and tokens
	TLS      TLS

	// Objects is the bucket's URL, s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME] or dir:///PATH; empty means
	// the directory objects under Data. Credentials come from the AWS chain (AWS_ACCESS_KEY_ID, a profile, ...).
	Objects string
	// AdoptBucket is the code with which an operator accepts a bucket that lacks the cluster's claim.
	AdoptBucket string
	// AwaitRestore keeps a broker from creating a cluster in an empty bucket that a restore is about to fill.
	AwaitRestore bool

	Fsync         string        // commit or periodic
	FsyncInterval time.Duration // of periodic
	WALBudget     Bytes         // most bytes the log may take on disk
	WALFileSize   Bytes         // size of one log file; 0: chosen from the budget
	SegmentSize   Bytes         // a segment is sealed at this size
	SegmentAge    time.Duration // or at this age
	CacheMemory   Bytes         // blocks of sealed segments kept in memory
	CacheDisk     Bytes         // and under Data, where there is room; 0: none
	DirectReads   bool          // clients may fetch archived records from the bucket, by URLs that open them to whoever has one
	SweepInterval time.Duration // between two looks for garbage in the bucket
	SweepGrace    time.Duration // how long running reads keep a retired object

	UploadConcurrency int   // large segments that are uploaded at once
	SharedBelow       Bytes // Smaller tails are uploaded in shared objects. Zero means none are.

	HibernateAfter time.Duration // a shard that nobody used for so long lies in the bucket alone; 0: never
	heap           Heap          // see [Config.Heap]
	OpenShards     uint          // see [Config.ShardLimit]
	SnapshotEvery  time.Duration // between two snapshots that are taken by themselves; 0: none are
	SnapshotKeep   int           // how many of those are kept

	MemoryLimit Bytes // The memory that the process may use. Zero means no limit is known.
	SharedBy    uint  // The number of brokers that share the detected memory. Zero means one.
	// [Config.ApplyLimits] sets these for [Config.MemoryTable].
	ofMachine, cacheSet bool
	givenHeap           int64

	AutoCreate      bool          // namespaces come into being with their first stream, streams with their first append
	ShutdownTimeout time.Duration // how long a graceful stop may take
	ShutdownDelay   time.Duration // How long the server keeps serving before that stop begins.
	LogLevel        string        // debug, info, warn, error
	LogFormat       string        // text, json

	RebalanceRate float64 // replicas moved per second to even out the brokers; 0: none
	OTLPEndpoint  string  // URL of the collector of traces; empty: as the OTEL_ variables say
}

// Catalog says where the cluster's catalog is. All empty: in this process alone.
type Catalog struct {
	Listen    string            // URL at which brokers without a member of their own reach this one
	Peer      string            // URL at which the other members reach this one; empty: as Members says
	Members   map[string]string // peer URL of every member by its broker's name, this one included
	Join      bool              // the members run already and know of this one
	Endpoints []string          // URLs of members, for a broker that has none
	Wait      time.Duration     // How long a start waits for a majority of the members.
	AutoRole  bool              // Members applies if it names this broker, and Endpoints otherwise.
	Quota     Bytes             // size at which this broker's member refuses new keys; 0 means the default

	Heartbeat time.Duration // The time between two heartbeats of the catalog's leader.
	Election  time.Duration // How long a member waits for a heartbeat.
	Lease     time.Duration // How long a broker's registration lasts without a renewal.
}

// Test is what only tests set.
type Test struct {
	BootID string // instead of the kernel's, for machines that are only processes
	Clock  string // a file that holds how far the wall clock is off, such as "-1h"
	// Features of a later release, each with its format level.
	Features map[string]int
	// DrainAfter is control.Options'.
	DrainAfter time.Duration
}

// minWALBudget holds the fewest log files, each of which holds the largest frame.
const minWALBudget Bytes = 64 << 20

// maxSharedBelow is the default and the upper limit of --shared-below.
const maxSharedBelow Bytes = 8 << 20

// The limits of --catalog-quota. The upper one catches a mistyped unit.
const (
	minCatalogQuota Bytes = 1 << 20
	maxCatalogQuota Bytes = 64 << 30
)

// Validate checks what no flag can check alone. The error is a [UsageError].
func (c *Config) Validate() error {
	if err := c.validate(); err != nil {
		return &UsageError{err}
	}
	return nil
}

func (c *Config) validate() error {
	if err := meta.BrokerID(c.Broker).Validate(); err != nil {
		return fmt.Errorf("--broker: %w", err)
	}
	if c.Data == "" {
		return fmt.Errorf("--data is empty: give the path of a directory")
	}
	if c.Copies < 1 || c.Copies > 7 {
		return fmt.Errorf("--replicas is %d: it must be 1 to 7", c.Copies)
	}
	if err := c.validateTLS(); err != nil {
		return err
	}
	if err := c.Catalog.validate(c); err != nil {
		return err
	}
	if err := c.validateKafka(); err != nil {
		return err
	}
	if err := checkAdvertise(c.Advertise); err != nil {
		return err
	}
	if c.Fsync = strings.ToLower(strings.TrimSpace(c.Fsync)); c.Fsync != "commit" && c.Fsync != "periodic" {
		return fmt.Errorf("--fsync is %q: it must be commit or periodic", c.Fsync)
	}
	for _, d := range []struct {
		flag  string
		value time.Duration
	}{
		{"fsync-interval", c.FsyncInterval}, {"segment-age", c.SegmentAge},
		{"sweep-interval", c.SweepInterval}, {"shutdown-timeout", c.ShutdownTimeout}, {"catalog-wait", c.Catalog.Wait},
	} {
		if d.value <= 0 {
			return fmt.Errorf("--%s is %s: it must be above 0", d.flag, unit.Duration(d.value))
		}
	}
	if c.ShutdownDelay < 0 {
		return fmt.Errorf("--shutdown-delay is %v: it must not be negative", unit.Duration(c.ShutdownDelay))
	}
	if err := c.Catalog.validateTimers(); err != nil {
		return err
	}
	if c.UploadConcurrency < 1 || c.UploadConcurrency > 64 {
		return fmt.Errorf("--upload-concurrency is %d: it must be 1 to 64", c.UploadConcurrency)
	}
	if r := c.RebalanceRate; r != 0 && (r < 0.001 || r > 1000 || math.IsNaN(r)) {
		return fmt.Errorf("--rebalance-rate is %v: it must be 0.001 to 1000, or 0 to move no replicas", r)
	}
	if c.SweepGrace < 0 {
		return fmt.Errorf("--sweep-grace is %v: it must not be negative", unit.Duration(c.SweepGrace))
	}
	if c.HibernateAfter < 0 {
		return fmt.Errorf("--hibernate-after is %v: it must not be negative", unit.Duration(c.HibernateAfter))
	}
	if c.SnapshotEvery < 0 || c.SnapshotEvery > 0 && c.SnapshotEvery < time.Minute {
		return fmt.Errorf("--snapshot-every is %v: it must be at least 1m, or 0 for no scheduled snapshots", unit.Duration(c.SnapshotEvery))
	}
	if c.SnapshotKeep < 1 {
		return fmt.Errorf("--snapshot-keep is %d: it must be at least 1", c.SnapshotKeep)
	}
	if c.SegmentSize < 1<<20 {
		return fmt.Errorf("--segment-size is %v: it must be at least 1MiB", c.SegmentSize)
	}
	if c.SharedBelow > maxSharedBelow {
		return fmt.Errorf("--shared-below is %v: it must be at most %v", c.SharedBelow, maxSharedBelow)
	}
	if c.MemoryLimit != 0 && c.MemoryLimit < minMemoryLimit {
		return fmt.Errorf("--memory-limit is %v: it must be at least %v", c.MemoryLimit, minMemoryLimit)
	}
	if c.WALBudget < minWALBudget {
		return fmt.Errorf("--wal-budget is %v: it must be at least %v", c.WALBudget, minWALBudget)
	}
	if u, err := url.Parse(BucketURL(c.Objects)); err != nil {
		return fmt.Errorf("--objects: %w", err)
	} else if c.Objects != "" && u.Scheme != "dir" && u.Scheme != "s3" {
		return fmt.Errorf("--objects is %q: it must begin with s3:// or dir://", c.Objects)
	}
	for _, address := range []struct{ flag, value string }{{"listen", c.Listen}, {"admin-listen", c.Admin}} {
		if address.value == "" && address.flag == "admin-listen" {
			continue
		}
		if err := checkAddress(address.value, c.MayExpose()); err != nil {
			return fmt.Errorf("--%s: %w", address.flag, err)
		}
	}
	return nil
}

func (c *Catalog) validate(of *Config) error {
	if c.Quota != 0 && (c.Quota < minCatalogQuota || c.Quota > maxCatalogQuota) {
		return fmt.Errorf("--catalog-quota is %v: it must be %v to %v", c.Quota, minCatalogQuota, maxCatalogQuota)
	}
	if err := c.chooseRole(of.Broker); err != nil {
		return err
	}
	if len(c.Members) > 0 && len(c.Endpoints) > 0 {
		return fmt.Errorf("--catalog-peers and --catalog-endpoints are both set: use --catalog-peers on a member of the catalog, and --catalog-endpoints on other brokers")
	}
	if len(c.Members) > 0 && c.Listen == "" {
		return fmt.Errorf("--catalog-listen is missing: a broker with --catalog-peers needs it")
	}
	if err := c.checkMembers(); err != nil {
		return err
	}
	c.Peer, c.Listen = strings.TrimSuffix(c.Peer, "/"), strings.TrimSuffix(c.Listen, "/")
	own, listed := c.Members[of.Broker]
	if len(c.Members) > 0 && !listed {
		return fmt.Errorf("--catalog-peers does not name this broker, %s: add it, or correct --broker", of.Broker)
	}
	for _, address := range []struct{ flag, value string }{{"catalog-peers", own}, {"catalog-peer-listen", c.Peer}, {"catalog-listen", c.Listen}} {
		if address.value == "" {
			continue
		}
		u, err := catalogURL(address.flag, address.value)
		if err != nil {
			return err
		}
		if address.flag == "catalog-peers" && c.Peer != "" {
			continue // where others see it; it listens elsewhere
		}
		if err := checkAddress(u.Host, of.MayExpose()); err != nil {
			return fmt.Errorf("--%s: %w", address.flag, err)
		}
	}
	return nil
}

// checkAddress refuses what would be open by accident.
func checkAddress(address string, insecure bool) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not HOST:PORT, as in 127.0.0.1:4400", address)
	}
	if insecure || host == "localhost" {
		return nil
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		return nil
	}
	return fmt.Errorf("%q is reachable from other machines, and anyone there could read and write; require TLS and tokens (--certs-dir, without --permissive or --auth=off), or add --insecure to allow that", address)
}

// ObjectsOrDefault is Objects, or the URL of the directory under Data when it is
// empty.
func (c *Config) ObjectsOrDefault() (string, error) {
	if c.Objects != "" {
		return BucketURL(c.Objects), nil
	}
	path, err := filepath.Abs(filepath.Join(c.Data, "objects"))
	return (&url.URL{Scheme: "dir", Path: path}).String(), err
}
