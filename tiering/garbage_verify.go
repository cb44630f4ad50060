package tiering

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// ReadAhead verifies concurrently the segments that a manifest has in the place of the given objects, so
// that [Verifier.Replacement] need not read them. It begins no read after a time. It proves nothing
// about an object: the caller must still call Replacement.
func (v *Verifier) ReadAhead(ctx context.Context, m *Manifest, keys []string, until time.Time) error {
	var failed error
	refs := func(yield func(*meta.SegmentRef) bool) {
		seen := map[string]bool{}
		for _, key := range keys {
			k, err := ParseSegmentKey(key)
			if err != nil {
				continue
			}
			var ref *meta.SegmentRef
			ref, failed = v.fresh.s.find(ctx, m, func(e ends) bool { return aboveOffset(m.StartOffset)(e) && aboveLSN(k.Base)(e) })
			if failed != nil || time.Now().After(until) {
				return
			}
			if ref == nil || ref.FirstLSN > k.Base || seen[ref.Key] {
				continue
			}
			seen[ref.Key] = true
			if !yield(ref) {
				return
			}
		}
	}
	verify := func(ctx context.Context, ref *meta.SegmentRef) (string, error) {
		return ref.Key, v.segment(ctx, ref)
	}
	size := func(ref *meta.SegmentRef) int64 { return min(ref.Size, 4<<20) } // A large segment is read in ranges.
	for _, err := range Scan(ctx, v.fresh.from, refs, size, verify) {
		if err != nil {
			return err
		}
	}
	return asDamage(failed, m.Key(), OffsetRange{})
}
