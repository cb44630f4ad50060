package entry

import "encoding/binary"

// EvictPayload makes a shard forget producers, the longest silent first, until at most Producers
// remain and their encoded state has at most Bytes.
//
//	u32 producers | u32 bytes
type EvictPayload struct{ Producers, Bytes uint32 }

// EvictSize is the length of an encoded [EvictPayload].
const EvictSize = 8

// AppendTo encodes the payload at the end of b.
func (p EvictPayload) AppendTo(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, p.Producers), p.Bytes)
}

// EvictPayload takes an [EvictPayload].
func (d *Decoder) EvictPayload() EvictPayload {
	return EvictPayload{Producers: d.U32(), Bytes: d.U32()}
}

// DecodeEvict reads the payload of an [Evict] entry. Errors are meta.ErrCorrupt.
func DecodeEvict(b []byte) (EvictPayload, error) {
	d := NewDecoder(b)
	p := d.EvictPayload()
	return p, d.Finish("eviction")
}
