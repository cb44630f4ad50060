package api

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
)

// The limits that clients can meet. services/docs/limits.md lists them.
const (
	defaultThrottle = 30 * time.Second

	// ScanBytes is the size to which the pages of a session grow while the client keeps up and
	// more records follow. Large pages make a scan faster.
	ScanBytes = 1 << 20

	// DefaultListSize is the length of a page whose request names none.
	DefaultListSize = 100
	maxListSize     = 1000

	// MaxRequestID is the length of the longest id that makes a request repeatable.
	MaxRequestID = 128
	// MaxParallel is the number of shards that one request works on at a time.
	MaxParallel = 64

	// CoordinatorTimeout bounds a step on a coordinator that does not wait for other members.
	CoordinatorTimeout = 10 * time.Second
	// ShardCallTimeout is how long a coordinator tries to make one call to a shard's leader.
	ShardCallTimeout = 5 * time.Second
)

// ListSize validates the requested length of a list and applies the default.
func ListSize(field string, n uint32) (int, error) {
	if n > maxListSize {
		return 0, meta.Invalidf("%s %d is too large: the maximum is %d", field, n, maxListSize)
	}
	return cmp.Or(int(n), DefaultListSize), nil
}

// ListRequest selects one page of a list of names.
type ListRequest struct {
	Prefix    string
	PageToken string // From the previous page; empty for the first.
	PageSize  uint32 // Zero selects the default.
}

// Validate returns the page size. Prefix and token are checked because they become part of
// catalog keys.
func (r ListRequest) Validate() (size int, err error) {
	if size, err = ListSize("page size", r.PageSize); err != nil {
		return 0, err
	}
	return size, cmp.Or(meta.ValidateNamePrefix("prefix", r.Prefix), meta.ValidateNamePrefix("page token", r.PageToken))
}

// ValidateRequestID refuses a request id that is too long.
func ValidateRequestID(id string) error {
	if len(id) > MaxRequestID {
		return meta.Invalidf("request id has %d bytes: the maximum is %d", len(id), MaxRequestID)
	}
	return nil
}

// ValidateOffset refuses an offset that no shard can reach.
func ValidateOffset(o meta.Offset) error {
	if o > meta.MaxOffset {
		return meta.Invalidf("offset %d is too large: the maximum is %d", o, meta.MaxOffset)
	}
	return nil
}
