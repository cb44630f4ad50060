package verify

import (
	"encoding/binary"
	"hash/crc32"
	"time"
)

// StampSize is how many bytes of a value its stamp takes.
const StampSize = 28

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Stamp is what a value says of itself.
type Stamp struct {
	Run      uint32 // differs between streams that had the same name
	Producer uint32 // unique in the run
	Sequence uint64 // of its producer, from 0
	// Due is when its latency began, on the runner's clock; 0 if that is not measured.
	Due time.Duration
}

// Seal writes the stamp and the checksum over the first [StampSize] bytes of a value.
func (s Stamp) Seal(value []byte) {
	binary.LittleEndian.PutUint64(value[20:], uint64(s.Due))
	binary.LittleEndian.PutUint64(value[12:], s.Sequence)
	binary.LittleEndian.PutUint32(value[8:], s.Producer)
	binary.LittleEndian.PutUint32(value[4:], s.Run)
	binary.LittleEndian.PutUint32(value, crc32.Checksum(value[4:], castagnoli))
}

// Open reads the stamp of a value, and reports whether the value is intact.
func Open(value []byte) (Stamp, bool) {
	if len(value) < StampSize || binary.LittleEndian.Uint32(value) != crc32.Checksum(value[4:], castagnoli) {
		return Stamp{}, false
	}
	return Stamp{
		Run:      binary.LittleEndian.Uint32(value[4:]),
		Producer: binary.LittleEndian.Uint32(value[8:]),
		Sequence: binary.LittleEndian.Uint64(value[12:]),
		Due:      time.Duration(binary.LittleEndian.Uint64(value[20:])),
	}, true
}
