package run

import (
	"time"

	"github.com/spf13/pflag"
)

// topicAnnotation holds the heading under which the help lists a flag.
const topicAnnotation = "varve-topic"

// Topic returns the heading under which the help lists a server flag, or "" for other flags.
func Topic(f *pflag.Flag) string {
	if topic := f.Annotations[topicAnnotation]; len(topic) > 0 {
		return topic[0]
	}
	return ""
}

// Topics lists the results of [Topic] in the order of the help.
func Topics() []string {
	var titles []string
	for _, topic := range new(Config).topics() {
		titles = append(titles, topic.title)
	}
	return titles
}

type topic struct {
	title string
	bind  func(*pflag.FlagSet)
}

func (c *Config) topics() []topic {
	return []topic{
		{"Server", c.bindServer}, {"TLS", c.TLS.bind}, {"Token", c.bindAuth}, {"Identity provider", c.Auth.OIDC.bind},
		{"Write-ahead log", c.bindWAL}, {"Archive", c.bindArchive},
		{"Browser", c.Browsers.bind}, {"Kafka", c.Kafka.bind},
		{"Cluster", c.bindCluster}, {"Catalog", c.bindCatalog}, {"Logging", c.BindLog},
	}
}

// Bind registers every flag of a server and fills c with the defaults.
func (c *Config) Bind(flags *pflag.FlagSet) {
	for _, topic := range c.topics() {
		set := pflag.NewFlagSet(topic.title, pflag.ContinueOnError)
		topic.bind(set)
		set.VisitAll(func(f *pflag.Flag) { _ = set.SetAnnotation(f.Name, topicAnnotation, []string{topic.title}) })
		flags.AddFlagSet(set)
	}
	c.bindTest(flags)
	MarkPaths(flags, "data", "runtime-dir")
	MarkBuckets(flags, "objects")
	ExtendValues(flags)
}

func (c *Config) bindServer(flags *pflag.FlagSet) {
	flags.StringVar(&c.Data, "data", "varve-data", "directory for the write-ahead log, the catalog and the cache")
	flags.StringVar(&c.Listen, "listen", "127.0.0.1:4400", "HOST:PORT on which to serve clients and other brokers")
	flags.StringVar(&c.Admin, "admin-listen", "", "HOST:PORT on which to serve metrics and profiles (default: metrics on --listen, no profiles)")
	flags.BoolVar(&c.Insecure, "insecure", false, "allow listening on addresses other than loopback, although traffic may be unencrypted and, unless --auth requires tokens, anyone who can connect has full access")
	flags.StringVar(&c.OTLPEndpoint, "otlp-endpoint", "", "URL of an OpenTelemetry collector to send traces to, such as http://localhost:4318 (default: $OTEL_EXPORTER_OTLP_ENDPOINT, or no traces)")
	flags.BoolVar(&c.AutoCreate, "auto-create", false, "create a missing stream on its first append, and a missing namespace with its first stream")
	flags.StringSliceVar(&c.PushAllow, "push-allow", nil, "hosts to which queues may push jobs, as NAME[:PORT], ADDRESS[:PORT] or CIDR,...; a name may begin with \"*.\", and * means all public hosts; a name admits a private address only if its range is listed too (default: none, or loopback for varve dev on loopback)")
	BytesVar(flags, &c.MemoryLimit, "memory-limit", 0, "memory that the server may use, at least 128MiB; caches, request buffers and garbage collection are sized to fit (default: the limit of its container or systemd unit, or else the memory of the machine)")
	flags.UintVar(&c.SharedBy, "memory-shared-by", 1, "")
	_ = flags.MarkHidden("memory-shared-by") // "varve dev --brokers" sets it.
	flags.BoolVar(&c.Development, "development", false, "")
	_ = flags.MarkHidden("development") // "varve dev" sets it.
	flags.DurationVar(&c.ShutdownTimeout, "shutdown-timeout", 30*time.Second, "longest time that a graceful shutdown may take")
	flags.DurationVar(&c.ShutdownDelay, "shutdown-delay", 0, "how long to keep serving after SIGTERM while reporting not ready, before --shutdown-timeout begins; a second signal ends the delay")
}

func (c *Config) bindWAL(flags *pflag.FlagSet) {
	flags.StringVar(&c.Fsync, "fsync", "commit", "when to sync the write-ahead log to disk: commit (before an append is acknowledged) or periodic (every --fsync-interval; a power failure can lose acknowledged records)")
	flags.DurationVar(&c.FsyncInterval, "fsync-interval", 250*time.Millisecond, "time between syncs of the write-ahead log with --fsync periodic")
	BytesVar(flags, &c.WALBudget, "wal-budget", 1<<30, "most disk space that the write-ahead log may use, at least 64MiB")
	BytesVar(flags, &c.WALFileSize, "wal-file-size", 0, "size of each file of the write-ahead log (default: a sixteenth of --wal-budget, at most 64MiB)")
	flags.StringVar(&c.Runtime, "runtime-dir", "", "directory outside the data disk that a reboot empties; --fsync periodic uses it to tell a crash from a power failure (default: $XDG_RUNTIME_DIR or /run)")
}

func (c *Config) bindArchive(flags *pflag.FlagSet) {
	flags.StringVar(&c.Objects, "objects", "", "bucket for archived records: s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME] or dir:///PATH (default: the directory \"objects\" in --data)")
	flags.BoolVar(&c.AwaitRestore, "await-restore", false, "if the catalog is empty, wait for \"varve restore\" on another broker instead of creating a new cluster")
	flags.StringVar(&c.AdoptBucket, "adopt-bucket", "", "use a bucket that lacks this cluster's claim or its newest objects; the value is the one-time code from the start-up error")
	BytesVar(flags, &c.SegmentSize, "segment-size", 64<<20, "upload a shard's records as one segment when they reach this size, unless the stream sets its own")
	flags.DurationVar(&c.SegmentAge, "segment-age", 10*time.Minute, "upload a shard's records at the latest this long after they were appended, unless the stream sets its own")
	BytesVar(flags, &c.SharedBelow, "shared-below", maxSharedBelow, "upload a shard's records in an object shared with other shards if they are smaller than this, at most 8MiB; 0 gives every upload its own segment")
	flags.IntVar(&c.UploadConcurrency, "upload-concurrency", 8, "number of large segments to upload at the same time, 1 to 64")
	BytesVar(flags, &c.CacheMemory, "cache-memory", 128<<20, "memory for caching archived records; the default is lowered to an eighth of --memory-limit")
	BytesVar(flags, &c.CacheDisk, "cache-disk", 1<<30, "disk space in --data for caching archived records that are read repeatedly; 0 or a dir: bucket turns this cache off")
	flags.BoolVar(&c.DirectReads, "direct-reads", false, "let clients download archived records from the bucket by signed URLs, which anyone who has them can use for 5 minutes")
	flags.DurationVar(&c.SweepInterval, "sweep-interval", time.Minute, "time between garbage collections in the bucket")
	flags.DurationVar(&c.SweepGrace, "sweep-grace", 10*time.Minute, "how long to keep a replaced or expired object for reads that are still running; 0 means 1m")
	flags.DurationVar(&c.HibernateAfter, "hibernate-after", time.Hour, "keep a shard only in the bucket after it was unused for this long, until its next use; 0 means never")
	flags.UintVar(&c.OpenShards, "open-shards", 0, "shards that a broker holds before the least recently used ones hibernate early (default: one for each 64KiB of the memory limit, fewer when memory is short, at least 8192)")
	flags.DurationVar(&c.SnapshotEvery, "snapshot-every", 24*time.Hour, "time between scheduled snapshots of the cluster; 0 turns them off")
	flags.IntVar(&c.SnapshotKeep, "snapshot-keep", 3, "number of scheduled snapshots to keep; records stay in the bucket while a snapshot refers to them")
}

func (c *Config) bindCluster(flags *pflag.FlagSet) {
	flags.StringVar(&c.Broker, "broker", "broker-1", "name of this broker, unique in the cluster")
	flags.StringVar(&c.Zone, "zone", "", "failure domain of this broker, such as a rack or an availability zone; a shard's replicas are spread over zones")
	flags.StringVar(&c.Advertise, "advertise", "", "HOST:PORT at which clients and other brokers reach this broker (default: --listen, with a wildcard host replaced by this machine's address)")
	flags.IntVar(&c.Copies, "replicas", 3, "number of replicas of each shard, 1 to 7; a smaller cluster keeps one on each broker")
	flags.Float64Var(&c.RebalanceRate, "rebalance-rate", 4, "most replicas to move per second to even out the brokers, as after one is added; 0 moves none; use the same value on every broker")
	flags.StringToStringVar(&c.Reach, "reach", nil, "addresses to use for other brokers in place of those they advertise, as BROKER=HOST:PORT,...")
}

func (c *Config) bindCatalog(flags *pflag.FlagSet) {
	flags.StringToStringVar(&c.Catalog.Members, "catalog-peers", nil, "all members of the catalog, including this broker, as BROKER=http://HOST:PORT,...")
	flags.BoolVar(&c.Catalog.Join, "catalog-join", false, "join a running catalog to which this broker was added with \"varve cluster member add\"")
	flags.StringVar(&c.Catalog.Listen, "catalog-listen", "", "URL on which this member of the catalog serves brokers that are not members; required with --catalog-peers")
	flags.StringVar(&c.Catalog.Peer, "catalog-peer-listen", "", "URL on which to listen for the other members of the catalog (default: this broker's URL in --catalog-peers)")
	flags.StringSliceVar(&c.Catalog.Endpoints, "catalog-endpoints", nil, "the --catalog-listen URLs of the catalog's members, for a broker that is not a member")
	flags.DurationVar(&c.Catalog.Wait, "catalog-wait", time.Minute, "how long a starting broker waits for a majority of the catalog's members before it exits")
	flags.BoolVar(&c.Catalog.AutoRole, "catalog-auto-role", false, "be a member of the catalog if --catalog-peers names this broker, and use --catalog-endpoints otherwise, so that all brokers can share one configuration")
	BytesVar(flags, &c.Catalog.Quota, "catalog-quota", 4<<30, "size at which the catalog refuses new streams, 1MiB to 64GiB; tombstones of deleted streams count toward it; use the same value on every member")
	c.Catalog.bindTimers(flags)
}

// BindLog registers only the flags of the logger, for programs that are not servers.
func (c *Config) BindLog(flags *pflag.FlagSet) {
	flags.StringVar(&c.LogLevel, "log-level", "info", "lowest level of messages to log: debug, info, warn or error")
	flags.StringVar(&c.LogFormat, "log-format", "text", "format of log messages: text or json")
}

func (c *Config) bindTest(flags *pflag.FlagSet) {
	flags.StringVar(&c.Test.BootID, "test-boot-id", "", "")
	flags.StringVar(&c.Test.Clock, "test-clock", "", "")
	flags.StringToIntVar(&c.Test.Features, "test-features", nil, "")
	flags.DurationVar(&c.Test.DrainAfter, "test-drain-after", 0, "")
	for _, name := range []string{"test-boot-id", "test-clock", "test-features", "test-drain-after"} {
		_ = flags.MarkHidden(name)
	}
}
