package meta

import (
	"fmt"
	"strings"
)

// SnapshotID names a snapshot of a cluster.
type SnapshotID struct {
	Generation uint32 // of the cluster's claim on the bucket's prefix
	Number     uint64 // counted by the catalog, from 1
	// Token is random: a catalog that was put back to an older state counts the same
	// numbers again.
	Token uint64
}

// String is for people: "2-15", generation and number.
func (s SnapshotID) String() string { return fmt.Sprintf("%d-%d", s.Generation, s.Number) }

// Key is the form used in catalog and bucket keys: three numbers in hex, oldest first
// where they are sorted.
func (s SnapshotID) Key() string {
	return Hex(uint64(s.Generation)) + "-" + Hex(s.Number) + "-" + Hex(s.Token)
}

// ParseSnapshotKey is the strict inverse of [SnapshotID.Key].
func ParseSnapshotKey(key string) (SnapshotID, error) {
	parts := strings.Split(key, "-")
	if len(parts) == 3 {
		generation, e1 := ParseHex[uint64](parts[0])
		number, e2 := ParseHex[uint64](parts[1])
		token, e3 := ParseHex[uint64](parts[2])
		if id := (SnapshotID{uint32(generation), number, token}); e1 == nil && e2 == nil && e3 == nil && id.Key() == key {
			return id, nil
		}
	}
	return SnapshotID{}, Invalidf("%q is not a snapshot id", clip(key))
}

// Is reports whether a person means this snapshot: by its short form or by its key.
func (s SnapshotID) Is(text string) bool { return text == s.String() || text == s.Key() }

// Compare orders snapshots as they were taken.
func (s SnapshotID) Compare(o SnapshotID) int { return strings.Compare(s.Key(), o.Key()) }
