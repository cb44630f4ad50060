package api

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
)

// The limits that clients can meet. services/docs/limits.md lists them.
const (
	// MaxInFlight is how many batches of an append session may be unanswered. It equals the
	// number of sequences that a shard remembers for each producer.
	MaxInFlight = 32

	defaultThrottle = 30 * time.Second

	defaultHeartbeat = 5 * time.Second
	minHeartbeat     = time.Second
	maxHeartbeat     = time.Minute

	// pageBytes is the approximate stored size of a page, and so the memory that a stalled
	// reader holds. A larger page holds a single batch or a single decoded record.
	pageBytes = 256 << 10
	// scanBytes is the size to which the pages of a session grow while the client keeps up and
	// more records follow. Large pages make a scan faster.
	scanBytes = 1 << 20
	// decodedBytes is the approximate size of a page of decoded records, overhead included.
	decodedBytes = 512 << 10

	// locatedBytes is the approximate stored size that one call of LocateSegments covers. Most
	// calls then need the index of only one segment.
	locatedBytes = 32 << 20
	// urlLifetime is how long a presigned URL lets its holder read an object.
	urlLifetime = 5 * time.Minute

	defaultListSize = 100
	maxListSize     = 1000

	maxRequestID      = 128
	maxCapturedShards = 2000
	maxMissingShards  = 1000 // Listed for one snapshot.
	maxRepairGaps     = 100  // Listed for one repair.
)

// listSize validates the requested length of a list and applies the default.
func listSize(field string, n uint32) (int, error) {
	if n > maxListSize {
		return 0, meta.Invalidf("%s %d is too large: the maximum is %d", field, n, maxListSize)
	}
	return cmp.Or(int(n), defaultListSize), nil
}

// ListRequest selects one page of a list of names.
type ListRequest struct {
	Prefix    string
	PageToken string // From the previous page; empty for the first.
	PageSize  uint32 // Zero selects the default.
}

// validate returns the page size. Prefix and token are checked because they become part of
// catalog keys.
func (r ListRequest) validate() (size int, err error) {
	if size, err = listSize("page size", r.PageSize); err != nil {
		return 0, err
	}
	return size, cmp.Or(meta.ValidateNamePrefix("prefix", r.Prefix), meta.ValidateNamePrefix("page token", r.PageToken))
}

func validateRequestID(id string) error {
	if len(id) > maxRequestID {
		return meta.Invalidf("request id has %d bytes: the maximum is %d", len(id), maxRequestID)
	}
	return nil
}

func validateOffset(o meta.Offset) error {
	if o > meta.MaxOffset {
		return meta.Invalidf("offset %d is too large: the maximum is %d", o, meta.MaxOffset)
	}
	return nil
}
