package catalog

import (
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// RecoveredOffsets has, for each shard of an undeleted stream, the offset after the last record that came from the
// snapshot. The numbers are separated by commas, because settings must be comparable.
type RecoveredOffsets string

// JoinRecovered encodes the offsets of all shards.
func JoinRecovered(next []meta.Offset) RecoveredOffsets {
	numbers := make([]string, len(next))
	for i, offset := range next {
		numbers[i] = strconv.FormatUint(uint64(offset), 10)
	}
	return RecoveredOffsets(strings.Join(numbers, ","))
}

// Of returns the offset of a shard, or 0 if none of its records were recovered.
func (r RecoveredOffsets) Of(shard uint32) meta.Offset {
	rest := string(r)
	for range shard {
		_, rest, _ = strings.Cut(rest, ",")
	}
	number, _, _ := strings.Cut(rest, ",")
	offset, _ := strconv.ParseUint(number, 10, 64) // A shard that was added later has none.
	return meta.Offset(offset)
}
