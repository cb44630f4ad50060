package frame

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta/entry"
)

// MayHoldEntry is a cheap test of whether an entry's frame or a relocation may begin at b,
// which has at least [HeaderSize] bytes.
func MayHoldEntry(b []byte) bool {
	kind := binary.LittleEndian.Uint32(b[4:])
	return kind == uint32(Entry) || kind == uint32(Relocation)
}

// EntryHeaderIntact reports whether b begins with the frame of an entry whose length and
// shard can be trusted, whatever became of the entry. The frame's checksum covers its
// header and the checksum stored in the entry, but not the entry's other bytes.
func EntryHeaderIntact(b []byte, salt, position uint64) bool {
	h, err := Peek(b)
	if err != nil || h.Kind != Entry || h.Length < entry.HeaderSize || len(b) < h.Size() {
		return false
	}
	return frameSum(b, salt, position, entry.Sum(b[HeaderSize:])) == h.CRC
}

// GroupFollows reports whether a group header that fails its checksum was written after a
// group that ended at previous: either that field still says so, or the checksum passes
// once it does. It also returns the unverified salt of the next file. b has at least
// [GroupSize] bytes.
func GroupFollows(b []byte, salt, position, previous uint64) (next uint64, follows bool) {
	le := binary.LittleEndian
	patched := [GroupSize]byte(b)
	le.PutUint64(patched[16:], previous)
	return le.Uint64(b[32:]), le.Uint64(b[16:]) == previous || groupSum(patched[:], salt, position) == le.Uint32(b[40:])
}
