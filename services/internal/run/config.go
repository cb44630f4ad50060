package run

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/meta"
)

// Config is everything a server can be told. See [Config.Bind] for the flags.
type Config struct {
	Broker    string // this process's place in the cluster
	Data      string // data directory
	Runtime   string // directory outside the data disk that a reboot empties; holds the witness of a running log
	Ephemeral bool   // dev only: a data directory that is removed at the end

	Zone      string            // what fails together with this broker: a shard's copies lie in as many as there are
	Advertise string            // address that clients and other brokers are told; empty: Listen
	Copies    int               // of a shard, where there are as many brokers
	Reach     map[string]string // other brokers' addresses as this one sees them, where that is not what they tell
	Catalog   Catalog
	Test      Test

	Listen   string // the one public address
	Admin    string // address of metrics and profiles; empty: metrics on Listen, no profiles
	Insecure bool   // the explicit word for listening beyond loopback without TLS and tokens

	// Objects is the bucket's URL, s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME] or dir:///PATH; empty means
	// the directory objects under Data. Credentials come from the AWS chain (AWS_ACCESS_KEY_ID, a profile, ...).
	Objects string
	// AdoptBucket is the code with which an operator accepts a bucket that lacks the cluster's claim.
	AdoptBucket string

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

	UploadConcurrency int // large segments that are uploaded at once

	HibernateAfter time.Duration // a shard that nobody used for so long lies in the bucket alone; 0: never
	SnapshotEvery  time.Duration // between two snapshots that are taken by themselves; 0: none are
	SnapshotKeep   int           // how many of those are kept

	AutoCreate      bool          // namespaces come into being with their first stream, streams with their first append
	ShutdownTimeout time.Duration // how long a graceful stop may take
	LogLevel        string        // debug, info, warn, error
	LogFormat       string        // text, json
}

// Catalog says where the cluster's catalog is. All empty: in this process alone.
type Catalog struct {
	Listen    string            // URL at which brokers without a member of their own reach this one
	Peer      string            // URL at which the other members reach this one; empty: as Members says
	Members   map[string]string // peer URL of every member by its broker's name, this one included
	Join      bool              // the members run already and know of this one
	Endpoints []string          // URLs of members, for a broker that has none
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

// Bind registers every flag on flags and fills c with the defaults.
func (c *Config) Bind(flags *pflag.FlagSet) {
	flags.StringVar(&c.Broker, "broker", "broker-1", "name of this broker in the cluster")
	flags.StringVar(&c.Data, "data", "varve-data", "data directory")
	flags.StringVar(&c.Runtime, "runtime-dir", "", "directory on another disk that a reboot empties (default: $XDG_RUNTIME_DIR or /run)")
	flags.StringVar(&c.Zone, "zone", "", "what fails together with this broker; copies of a shard are spread over zones")
	flags.StringVar(&c.Advertise, "advertise", "", "address that clients and other brokers are told (default: --listen; for a wildcard address, the host by which the catalog reaches this broker)")
	flags.IntVar(&c.Copies, "replicas", 3, "copies of a shard, where there are as many brokers")
	flags.StringToStringVar(&c.Reach, "reach", nil, "addresses of other brokers from here, BROKER=HOST:PORT,..., where they are not what those advertise")
	flags.StringVar(&c.Test.BootID, "test-boot-id", "", "")
	flags.StringVar(&c.Test.Clock, "test-clock", "", "")
	flags.StringToIntVar(&c.Test.Features, "test-features", nil, "")
	flags.DurationVar(&c.Test.DrainAfter, "test-drain-after", 0, "")
	for _, name := range []string{"test-boot-id", "test-clock", "test-features", "test-drain-after"} {
		_ = flags.MarkHidden(name)
	}
	flags.StringToStringVar(&c.Catalog.Members, "catalog-peers", nil, "members of the catalog, BROKER=URL,...; this broker is one of them")
	flags.BoolVar(&c.Catalog.Join, "catalog-join", false, "the other members run already, and were told of this one")
	flags.StringVar(&c.Catalog.Listen, "catalog-listen", "", "URL at which brokers without a member reach this one")
	flags.StringVar(&c.Catalog.Peer, "catalog-peer-listen", "", "URL to listen on for the other members (default: this broker's in --catalog-peers)")
	flags.StringSliceVar(&c.Catalog.Endpoints, "catalog-endpoints", nil, "URLs of the catalog's members, for a broker that has none of its own")
	flags.StringVar(&c.Listen, "listen", "127.0.0.1:4400", "address to listen on")
	flags.StringVar(&c.Admin, "admin-listen", "", "address for metrics and profiles (default: metrics on --listen)")
	flags.BoolVar(&c.Insecure, "insecure", false, "allow an address beyond loopback without TLS and tokens")
	flags.StringVar(&c.Objects, "objects", "", "bucket: s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME] or dir:///PATH (default: the directory objects under --data)")
	flags.StringVar(&c.AdoptBucket, "adopt-bucket", "", "use a bucket that lacks this cluster's claim; the value is the one-time code in the start-up error")
	flags.StringVar(&c.Fsync, "fsync", "commit", "commit: on disk before acknowledged; periodic: flushed every --fsync-interval")
	flags.DurationVar(&c.FsyncInterval, "fsync-interval", 250*time.Millisecond, "of --fsync periodic")
	BytesVar(flags, &c.WALBudget, "wal-budget", 1<<30, "most bytes the write-ahead log may take on disk")
	BytesVar(flags, &c.WALFileSize, "wal-file-size", 0, "size of one log file (default: from the budget)")
	BytesVar(flags, &c.SegmentSize, "segment-size", 64<<20, "a segment is sealed at this size")
	flags.DurationVar(&c.SegmentAge, "segment-age", 10*time.Minute, "or when its oldest record is this old")
	flags.IntVar(&c.UploadConcurrency, "upload-concurrency", 8, "how many large segments, of one shard or of several, are uploaded at once")
	BytesVar(flags, &c.CacheMemory, "cache-memory", 128<<20, "blocks of sealed segments kept in memory")
	BytesVar(flags, &c.CacheDisk, "cache-disk", 1<<30, "blocks that clients ask for again kept under --data, unless the bucket is a directory too; 0: none")
	flags.BoolVar(&c.DirectReads, "direct-reads", false, "give clients that may read a stream URLs of its objects in the bucket; for 5 minutes each opens its object to whoever has it")
	flags.DurationVar(&c.SweepInterval, "sweep-interval", time.Minute, "between two looks for garbage in the bucket")
	flags.DurationVar(&c.SweepGrace, "sweep-grace", 10*time.Minute, "how long running reads keep an object that was retired")
	flags.DurationVar(&c.HibernateAfter, "hibernate-after", time.Hour, "a shard that nobody used for so long is kept in the bucket alone, until somebody asks for it; 0: never")
	flags.DurationVar(&c.SnapshotEvery, "snapshot-every", 24*time.Hour, "how often a snapshot of the cluster is taken by itself; 0: never")
	flags.IntVar(&c.SnapshotKeep, "snapshot-keep", 3, "how many of those snapshots are kept, and with them what was deleted since")
	flags.BoolVar(&c.AutoCreate, "auto-create", false, "namespaces come into being with their first stream, streams with their first append")
	flags.DurationVar(&c.ShutdownTimeout, "shutdown-timeout", 30*time.Second, "how long a graceful stop may take")
	c.BindLog(flags)
	ExtendValues(flags)
}

// BindLog registers the flags of the logger alone, for programs that are not
// servers.
func (c *Config) BindLog(flags *pflag.FlagSet) {
	flags.StringVar(&c.LogLevel, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&c.LogFormat, "log-format", "text", "text or json")
}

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
		return fmt.Errorf("--data is empty: name a directory")
	}
	if c.Copies < 1 || c.Copies > 7 {
		return fmt.Errorf("--replicas is %d: it is 1 to 7", c.Copies)
	}
	if err := c.Catalog.validate(c); err != nil {
		return err
	}
	if err := checkAdvertise(c.Advertise); err != nil {
		return err
	}
	if c.Fsync != "commit" && c.Fsync != "periodic" {
		return fmt.Errorf("--fsync is %q: it is commit or periodic", c.Fsync)
	}
	for _, d := range []struct {
		flag  string
		value time.Duration
	}{
		{"fsync-interval", c.FsyncInterval}, {"segment-age", c.SegmentAge},
		{"sweep-interval", c.SweepInterval}, {"shutdown-timeout", c.ShutdownTimeout},
	} {
		if d.value <= 0 {
			return fmt.Errorf("--%s is %v: it must be above 0", d.flag, d.value)
		}
	}
	if c.UploadConcurrency < 1 || c.UploadConcurrency > 64 {
		return fmt.Errorf("--upload-concurrency is %d: it must be 1 to 64", c.UploadConcurrency)
	}
	if c.SweepGrace < 0 {
		return fmt.Errorf("--sweep-grace is %v: it must not be negative", c.SweepGrace)
	}
	if c.HibernateAfter < 0 {
		return fmt.Errorf("--hibernate-after is %v: it must not be negative", c.HibernateAfter)
	}
	if c.SnapshotEvery < 0 || c.SnapshotEvery > 0 && c.SnapshotEvery < time.Minute {
		return fmt.Errorf("--snapshot-every is %v: it is a minute or more, or 0 for never", c.SnapshotEvery)
	}
	if c.SnapshotKeep < 1 {
		return fmt.Errorf("--snapshot-keep is %d: it must be at least 1", c.SnapshotKeep)
	}
	if c.SegmentSize < 1<<20 {
		return fmt.Errorf("--segment-size is %v: it must be at least 1MiB", c.SegmentSize)
	}
	if c.WALBudget < minWALBudget {
		return fmt.Errorf("--wal-budget is %v: it must be at least %v", c.WALBudget, minWALBudget)
	}
	if u, err := url.Parse(BucketURL(c.Objects)); err != nil {
		return fmt.Errorf("--objects: %w", err)
	} else if c.Objects != "" && u.Scheme != "dir" && u.Scheme != "s3" {
		return fmt.Errorf("--objects is %q: it begins with s3:// or dir://", c.Objects)
	}
	for _, address := range []struct{ flag, value string }{{"listen", c.Listen}, {"admin-listen", c.Admin}} {
		if address.value == "" && address.flag == "admin-listen" {
			continue
		}
		if err := checkAddress(address.value, c.Insecure); err != nil {
			return fmt.Errorf("--%s: %w", address.flag, err)
		}
	}
	return nil
}

func (c *Catalog) validate(of *Config) error {
	if len(c.Members) > 0 && len(c.Endpoints) > 0 {
		return fmt.Errorf("--catalog-peers and --catalog-endpoints are both set: a broker has a member of the catalog or it has none")
	}
	if len(c.Members) > 0 && c.Listen == "" {
		return fmt.Errorf("--catalog-listen is missing: a member of several needs it, besides --catalog-peers")
	}
	if err := c.checkMembers(); err != nil {
		return err
	}
	c.Peer, c.Listen = strings.TrimSuffix(c.Peer, "/"), strings.TrimSuffix(c.Listen, "/")
	own, listed := c.Members[of.Broker]
	if len(c.Members) > 0 && !listed {
		return fmt.Errorf("--catalog-peers doesn't name %s, this broker (see --broker)", of.Broker)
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
		if err := checkAddress(u.Host, of.Insecure); err != nil {
			return fmt.Errorf("--%s: %w", address.flag, err)
		}
	}
	return nil
}

// checkAddress refuses what would be open by accident.
func checkAddress(address string, insecure bool) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not HOST:PORT: %w", address, err)
	}
	if insecure || host == "localhost" {
		return nil
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		return nil
	}
	return fmt.Errorf("%q is reachable from other machines, and anyone there could read and write; say --insecure if that is what you want", address)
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
