package recordapi

import (
	"time"
)

// The limits that clients can meet. services/docs/limits.md lists them.
const (
	// MaxInFlight is how many batches of an append session may be unanswered. It equals the
	// number of sequences that a shard remembers for each producer.
	MaxInFlight = 32

	defaultHeartbeat = 5 * time.Second
	minHeartbeat     = time.Second
	maxHeartbeat     = time.Minute

	// pageBytes is the approximate stored size of a page, and so the memory that a stalled
	// reader holds. A larger page holds a single batch or a single decoded record.
	pageBytes = 256 << 10
	// decodedBytes is the approximate size of a page of decoded records, overhead included.
	decodedBytes = 512 << 10

	// locatedBytes is the approximate stored size that one call of LocateSegments covers. Most
	// calls then need the index of only one segment.
	locatedBytes = 32 << 20
	// urlLifetime is how long a presigned URL lets its holder read an object.
	urlLifetime = 5 * time.Minute
)
