package wal

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

// lendFrom is the size from which a payload is written from where its owner has it: a
// smaller one costs less to copy than to write by itself.
const lendFrom = 16 << 10

// group is what one write to the log consists of: its own bytes (headers and small
// records) and, between them, large payloads that are lent until their Done.
type group struct {
	own  []byte
	lent []lent
	size int
}

type lent struct {
	behind  int // so many own bytes
	payload []byte
}

// open begins a group; its header's place is left free.
func (g *group) open() {
	g.own = append(g.own[:0], make([]byte, frame.GroupSize)...)
	g.size = frame.GroupSize
}

// giveBack lets go of the payloads.
func (g *group) giveBack() {
	clear(g.lent)
	g.lent = g.lent[:0]
}

// slot is where a frame begins: in the group, and in its own bytes.
type slot struct{ at, own int }

// begin leaves room for a frame's header.
func (g *group) begin() slot {
	s := slot{g.size, len(g.own)}
	g.own = append(g.own, make([]byte, frame.HeaderSize)...)
	g.size += frame.HeaderSize
	return s
}

// add appends own bytes.
func (g *group) add(b []byte) {
	g.own = append(g.own, b...)
	g.size += len(b)
}

// addNumber appends a number, little-endian.
func (g *group) addNumber(n uint64) {
	g.own = binary.LittleEndian.AppendUint64(g.own, n)
	g.size += 8
}

// addEntry appends an entry and returns its CRC.
func (g *group) addEntry(e *entry.Entry) (crc uint32) {
	g.own, crc = e.AppendHeader(g.own)
	g.size += entry.HeaderSize
	g.lend(e.Payload)
	return crc
}

// lend appends a payload, copied if it is small.
func (g *group) lend(payload []byte) {
	if len(payload) < lendFrom {
		g.add(payload)
		return
	}
	g.lent = append(g.lent, lent{len(g.own), payload})
	g.size += len(payload)
}

// body is what was added behind a frame's header; nothing of it was lent.
func (g *group) body(s slot) []byte { return g.own[s.own+frame.HeaderSize:] }

// buffers are the group's bytes in order, filled up to whole blocks.
func (g *group) buffers() [][]byte {
	padding := int(frame.Align(uint64(g.size))) - g.size
	g.own, g.size = append(g.own, make([]byte, padding)...), g.size+padding
	list := make([][]byte, 0, 2*len(g.lent)+1)
	from := 0
	for _, l := range g.lent {
		if l.behind > from {
			list = append(list, g.own[from:l.behind])
		}
		list, from = append(list, l.payload), l.behind
	}
	if from < len(g.own) {
		list = append(list, g.own[from:])
	}
	return list
}
