package memory

import "math"

const (
	// MinLimit is the lowest limit that an operator may set. It catches a missing unit.
	MinLimit = 128 * mib
	// Unlimited is the maximum of a row that has none.
	Unlimited = math.MaxInt64

	mib = 1 << 20
	// parts is the denominator of the shares.
	parts = 128
	// largeMachine is the memory from which a broker without a limit of its own lowers no maximum.
	largeMachine = 2048 * mib
)

// Use names a row of the table.
type Use int

// The rows. services/docs/limits.md describes those that grow with an application.
const (
	Runtime Use = iota // Everything outside Go's soft limit: code, the catalog's mapped file, socket buffers.
	Garbage            // The least space between the live heap and the soft limit.
	Catalog            // The heap of etcd, and everything else that no account is charged for.
	Shards
	ArchiveCache
	TableKeys
	RequestIDs
	Groups
	Queues
	Requests
	KafkaRequests
	Responses       // Records and values from memory, the log or another broker.
	RemoteResponses // Those that are loaded from the bucket.
	Deliveries      // Jobs on their way to workers.
	Listings        // Pages of the catalog.
	ArrivingBatches // Batches of sessions that have not fully arrived.
	WaitingBatches  // Batches that wait in links.
	Decompression   // Batches that are being decompressed.
	Pushes          // Jobs that are being pushed.
	Feeds           // Copies on their way to a feed.
	Compaction      // The keys of compactions. With less memory, a compaction makes more passes.
	TableCache      // Recently used values of tables.
	LogCache        // Small entries of the log.
	uses
)

// kind says how a row gets its memory, and how it gives it back.
type kind int

const (
	reserved kind = iota // It is never lent.
	measured             // It takes what it needs.
	fixed                // It fills its share, and neither borrows nor gives back.
	state                // It grows at the expense of work and caches, and cannot give back.
	work                 // It gives back when the work ends.
	cache                // It gives back at once.
)

// rule derives a row from the limit.
type rule struct {
	name  string
	kind  kind
	share int64 // In parts of the limit.
	// The maximum is the limit divided by divisor, but from least to most bytes.
	divisor, least, most int64
	// unknown is the maximum if no limit is known.
	unknown int64
}

// rules is the table. The shares add up to at most the number of parts.
var rules = [uses]rule{
	Runtime:         {name: "runtime", kind: reserved, share: 32, divisor: 1, most: Unlimited},
	Garbage:         {name: "garbage", kind: reserved, share: 8, divisor: 1, most: Unlimited},
	Catalog:         {name: "catalog", kind: measured, share: 8, divisor: 1, most: Unlimited, unknown: Unlimited},
	Shards:          {name: "shards", kind: measured, share: 8, divisor: 4, most: Unlimited, unknown: 2048 * mib},
	ArchiveCache:    {name: "archive_cache", kind: fixed, share: 16, divisor: 8, most: 128 * mib, unknown: 128 * mib},
	TableKeys:       {name: "table_keys", kind: state, share: 8, divisor: 8, most: Unlimited, unknown: Unlimited},
	RequestIDs:      {name: "request_ids", kind: state, share: 4, divisor: 8, most: Unlimited, unknown: Unlimited},
	Groups:          {name: "groups", kind: state, share: 4, divisor: 16, most: Unlimited, unknown: 256 * mib},
	Queues:          {name: "queues", kind: state, share: 8, divisor: 4, most: Unlimited, unknown: 1024 * mib},
	Requests:        {name: "requests", kind: work, share: 6, divisor: 8, least: 16 * mib, most: 256 * mib, unknown: 256 * mib},
	KafkaRequests:   {name: "kafka_requests", kind: work, share: 6, divisor: 8, least: 16 * mib, most: 256 * mib, unknown: 256 * mib},
	Responses:       {name: "responses", kind: work, share: 3, divisor: 3, most: Unlimited, unknown: Unlimited},
	RemoteResponses: {name: "remote_responses", kind: work, share: 2, divisor: 3, most: Unlimited, unknown: Unlimited},
	Deliveries:      {name: "deliveries", kind: work, share: 1, divisor: 4, most: Unlimited, unknown: Unlimited},
	Listings:        {name: "listings", kind: work, share: 1, divisor: 8, most: Unlimited, unknown: Unlimited},
	ArrivingBatches: {name: "arriving_batches", kind: work, share: 1, divisor: 16, least: 8 * mib, most: 128 * mib, unknown: 128 * mib},
	WaitingBatches:  {name: "waiting_batches", kind: work, share: 2, divisor: 8, least: 32 * mib, most: 256 * mib, unknown: 256 * mib},
	Decompression:   {name: "decompression", kind: work, share: 3, divisor: 4, most: Unlimited, unknown: Unlimited},
	Pushes:          {name: "pushes", kind: work, share: 2, divisor: 8, most: 512 * mib, unknown: 512 * mib},
	Feeds:           {name: "feeds", kind: work, share: 1, divisor: 8, most: 64 * mib, unknown: 64 * mib},
	Compaction:      {name: "compaction", kind: work, share: 2, divisor: 8, most: 128 * mib, unknown: 128 * mib},
	TableCache:      {name: "table_cache", kind: cache, share: 1, divisor: 2, most: 64 * mib, unknown: 64 * mib},
	LogCache:        {name: "log_cache", kind: cache, share: 1, divisor: 16, most: 32 * mib, unknown: 32 * mib},
}

// String returns the name of the row in the metrics and the manual.
func (u Use) String() string { return rules[u].name }

// Options are the inputs of a [Table]. The zero value says that no limit is known.
type Options struct {
	Limit int64
	// OfMachine says that no limit was set for this broker: it uses the memory of the machine, or an equal
	// part of what several brokers share. Stored state may then use all of the heap that is free.
	OfMachine bool

	// Each of these overrides its row, unless it is nil or zero. The shares may then exceed the limit.
	Heap         int64  // GOMEMLIMIT
	ArchiveCache *int64 // --cache-memory
	OpenShards   int    // --open-shards
}

// Row is the memory of one use, in bytes.
type Row struct {
	Share int64 // What it may hold while every other row holds its share too.
	Max   int64 // What it may hold while the others leave enough unused.
	kind  kind
}

// Table divides a memory limit.
type Table struct {
	Limit int64 // Zero if none is known.
	Heap  int64 // The soft limit of the Go runtime.
	Rows  [uses]Row

	openShards int
}

// NewTable returns the table for a limit.
func NewTable(o Options) Table {
	t := Table{Limit: o.Limit, Heap: heapOf(o), openShards: o.OpenShards}
	for use, r := range rules {
		most := r.maximum(o, t.Heap)
		t.Rows[use] = Row{Share: min(o.Limit/parts*r.share, most), Max: most, kind: r.kind}
	}
	t.Rows[Runtime].Share = t.Limit - t.Heap
	t.Rows[Runtime].Max = t.Rows[Runtime].Share
	t.Rows[Garbage].Share = min(t.Rows[Garbage].Share, t.Heap/8) // GOMEMLIMIT may be far below the limit.
	t.Rows[Garbage].Max = t.Rows[Garbage].Share
	if o.ArchiveCache != nil {
		// Only what this cache holds is taken from the others, because its size may be far above its use.
		t.Rows[ArchiveCache] = Row{Share: *o.ArchiveCache, Max: *o.ArchiveCache, kind: measured}
	}
	return t
}

// heapOf returns the soft limit. The part outside it grows more slowly than the limit.
func heapOf(o Options) int64 {
	if o.Heap > 0 {
		return min(o.Heap, o.Limit)
	}
	outside := min(o.Limit/parts*rules[Runtime].share, 256*mib)
	return o.Limit - max(outside, o.Limit/8)
}

func (r rule) maximum(o Options, heap int64) int64 {
	if o.Limit == 0 {
		return r.unknown
	}
	most := min(max(o.Limit/r.divisor, r.least), r.most)
	if o.OfMachine && (r.kind == state || o.Limit >= largeMachine) {
		return max(most, min(r.unknown, heap))
	}
	return most
}

// Shares returns the sum of all shares.
func (t *Table) Shares() (sum int64) {
	for _, row := range t.Rows {
		sum += row.Share
	}
	return sum
}

// CacheTooLarge reports whether the cache of archived records was set to more than half of the limit.
func (t *Table) CacheTooLarge() bool { return t.Limit > 0 && t.Rows[ArchiveCache].Max > t.Limit/2 }

// OpenShards returns the number of shards above which the least recently used ones hibernate early. It falls
// as the live heap nears 5/8 of the limit: the catalog's index grows with every stream, and near the soft
// limit the garbage collector runs all the time.
func (t *Table) OpenShards(liveHeap int64) int {
	const shardBytes, fewest = 16 << 10, 8 << 10
	if t.openShards > 0 {
		return t.openShards
	}
	bytes := t.Rows[Shards].Max
	if t.Limit > 0 {
		bytes = min(bytes, t.Limit/8*5-liveHeap)
	}
	return int(max(bytes/shardBytes, fewest))
}
