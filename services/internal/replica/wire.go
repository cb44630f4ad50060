package replica

import (
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const messageVersion = 1

// Known reports whether this build knows the kind.
func (k MessageKind) Known() bool { return int(k) < len(messageNames) && messageNames[k] != "" }

// AppendTo encodes the message at the end of b, without its Entries, which travel
// beside it, and without After. See the drawing in the package's documentation.
func (m *Message) AppendTo(b []byte) []byte {
	le := binary.LittleEndian
	const fixed = 188 // bytes besides the names and the vector
	b = slices.Grow(b, fixed+len(m.From.Broker)+len(m.To.Broker)+len(m.Shard.Stream.Namespace)+len(m.Shard.Stream.Name)+16*len(m.Vector))
	b = append(b, messageVersion, byte(m.Kind), bit(m.Stranger), bit(m.Adopted))
	b = appendMember(appendMember(b, m.From), m.To)
	b = entry.AppendString16(b, m.Shard.Stream.Namespace)
	b = entry.AppendString16(b, m.Shard.Stream.Name)
	b = le.AppendUint32(b, m.Shard.Shard)
	for _, n := range [...]uint64{
		uint64(m.Shard.Incarnation), uint64(m.Lineage), uint64(m.Epoch), uint64(m.Boot), uint64(m.ToBoot), m.Instance, m.Stamp,
		uint64(m.PrevEpoch), uint64(m.PrevLSN), uint64(m.First), uint64(m.Last), uint64(m.Commit), uint64(m.Floor), m.Round,
		uint64(m.Held.Incarnation), uint64(m.Held.Lineage), uint64(m.Held.Promise),
	} {
		b = le.AppendUint64(b, n)
	}
	return appendVector(b, m.Vector)
}

// DecodeMessage reads what [Message.AppendTo] wrote. It keeps nothing of b. A kind
// that this build does not know is no error: a replica passes such a message over.
// Errors are [meta.ErrCorrupt], or [meta.ErrFormatLevel] for a later version.
func DecodeMessage(b []byte) (*Message, error) {
	d := entry.NewDecoder(b)
	if v := d.U8(); d.Err() == nil && v != messageVersion {
		return nil, meta.Errorf(meta.ErrFormatLevel, "message has version %d: this build reads %d", v, messageVersion)
	}
	m := &Message{Kind: MessageKind(d.U8()), Stranger: d.Bool(), Adopted: d.Bool(), From: decodeMember(d), To: decodeMember(d)}
	m.Shard.Stream = meta.StreamName{Namespace: d.String16(meta.MaxNameLen), Name: d.String16(meta.MaxWideNameLen)}
	m.Shard.Shard = d.U32()
	m.Shard.Incarnation, m.Lineage, m.Epoch = meta.Incarnation(d.U64()), meta.Lineage(d.U64()), meta.Epoch(d.U64())
	m.Boot, m.ToBoot, m.Instance, m.Stamp = meta.BootNonce(d.U64()), meta.BootNonce(d.U64()), d.U64(), d.U64()
	m.PrevEpoch, m.PrevLSN, m.First, m.Last = meta.Epoch(d.U64()), meta.LSN(d.U64()), meta.LSN(d.U64()), meta.LSN(d.U64())
	m.Commit, m.Floor, m.Round = meta.LSN(d.U64()), meta.LSN(d.U64()), d.U64()
	m.Held = Held{Incarnation: meta.Incarnation(d.U64()), Lineage: meta.Lineage(d.U64()), Promise: meta.Epoch(d.U64())}
	m.Vector = decodeVector(d)
	if err := m.Vector.Validate(); err != nil {
		d.Fail("%w", err)
	}
	if err := d.Finish("message"); err != nil {
		return nil, err
	}
	return m, nil
}

func appendMember(b []byte, m meta.Member) []byte {
	return append(entry.AppendString16(b, string(m.Broker)), m.Storage[:]...)
}

func decodeMember(d *entry.Decoder) (m meta.Member) {
	m.Broker = meta.BrokerID(d.String16(meta.MaxNameLen))
	copy(m.Storage[:], d.Bytes(len(m.Storage)))
	return m
}

func appendVector(b []byte, v meta.Vector) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(b, uint32(len(v)))
	for _, p := range v {
		b = le.AppendUint64(le.AppendUint64(b, uint64(p.Epoch)), uint64(p.LSN))
	}
	return b
}

// decodeVector does not check the order of the pairs.
func decodeVector(d *entry.Decoder) meta.Vector {
	n := count(d, meta.MaxVector, 16)
	if n == 0 {
		return nil
	}
	v := make(meta.Vector, n)
	for i := range v {
		v[i] = meta.EpochStart{Epoch: meta.Epoch(d.U64()), LSN: meta.LSN(d.U64())}
	}
	return v
}
