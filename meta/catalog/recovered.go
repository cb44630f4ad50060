package catalog

import (
	"strconv"

	"github.com/varve-io/varve/meta"
)

// RecoveredOffsets has, for each shard of an undeleted or adopted stream, the offset after the last record that was
// brought back. They are stored as one string, separated by commas.
type RecoveredOffsets []meta.Offset

// String returns the stored form.
func (r RecoveredOffsets) String() string { return joinList(r, ",", formatOffset) }

// MarshalText implements [encoding.TextMarshaler].
func (r RecoveredOffsets) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (r *RecoveredOffsets) UnmarshalText(text []byte) (err error) {
	*r, err = splitList(string(text), ",", parseOffset)
	return err
}

func formatOffset(offset meta.Offset) string { return strconv.FormatUint(uint64(offset), 10) }

func parseOffset(text string) (meta.Offset, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	return meta.Offset(n), err
}

// Of returns the offset of a shard, or 0 if none of its records were recovered.
func (r RecoveredOffsets) Of(shard uint32) meta.Offset {
	if int(shard) >= len(r) { // The shard was added later.
		return 0
	}
	return r[shard]
}
