package entry

import "encoding/binary"

// EvictPayload makes a shard forget producers, the longest silent first, until at most Producers
// remain and their encoded state has at most Bytes.
//
//	u32 producers | u31 bytes, with NoteTime as the highest bit
type EvictPayload struct {
	Producers, Bytes uint32
	// NoteTime makes the shard's state record the time of the newest batch that it forgets. It needs format level 4.
	NoteTime bool
}

const noteTimeBit = 1 << 31

// EvictSize is the length of an encoded [EvictPayload].
const EvictSize = 8

// AppendTo encodes the payload at the end of b.
func (p EvictPayload) AppendTo(b []byte) []byte {
	p.Bytes = min(p.Bytes, noteTimeBit-1)
	if p.NoteTime {
		p.Bytes |= noteTimeBit
	}
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, p.Producers), p.Bytes)
}

// EvictPayload takes an [EvictPayload].
func (d *Decoder) EvictPayload() EvictPayload {
	producers, bytes := d.U32(), d.U32()
	return EvictPayload{Producers: producers, Bytes: bytes &^ noteTimeBit, NoteTime: bytes&noteTimeBit != 0}
}

// DecodeEvict reads the payload of an [Evict] entry. Errors are meta.ErrCorrupt.
func DecodeEvict(b []byte) (EvictPayload, error) {
	d := NewDecoder(b)
	p := d.EvictPayload()
	return p, d.Finish("eviction")
}
