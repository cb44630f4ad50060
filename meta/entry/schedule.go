package entry

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/varve-io/varve/meta"
)

// This file holds what a queue stores about delayed records. It is of format level 3.

// MaxSpans is the most spans of a [Schedule].
const MaxSpans = 256

// scheduleMark takes the place of a count of ranges, which it exceeds, if a schedule comes first.
const scheduleMark = math.MaxUint32

// Due is the place of a delayed record in the order in which such records become available.
type Due struct {
	Time   meta.Micros
	Offset meta.Offset
}

// Compare orders by time and then by offset.
func (d Due) Compare(o Due) int {
	if d.Time != o.Time {
		return cmp.Compare(d.Time, o.Time)
	}
	return cmp.Compare(d.Offset, o.Offset)
}

// Span says that Count records from First up to Next wait, and that none is due before Earliest.
type Span struct {
	First, Next meta.Offset
	Count       uint64
	Earliest    meta.Micros
}

// Schedule describes the delayed records of a queue without listing them. A record waits if it is in
// a span and is due after Released. The queue's ranges show it as done meanwhile.
//
//	u32 0xffffffff | sequence | time | offset | count | count x (first | length | records | earliest)
//
// The numbers are unsigned varints. A schedule whose sequence is 0 takes no bytes.
type Schedule struct {
	Sequence uint64 // The number of changes so far.
	Released Due
	Spans    []Span // Sorted by First.
}

// AppendTo encodes the schedule at the end of b. Ranges must follow it.
func (s *Schedule) AppendTo(b []byte) []byte {
	if s.Sequence == 0 {
		return b
	}
	b = binary.LittleEndian.AppendUint32(b, scheduleMark)
	b = appendUvarints(b, s.Sequence, uint64(s.Released.Time), uint64(s.Released.Offset), uint64(len(s.Spans)))
	for _, span := range s.Spans {
		b = appendUvarints(b, uint64(span.First), uint64(span.Next-span.First), span.Count, uint64(span.Earliest))
	}
	return b
}

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// takeMark reads a mark if it comes next.
func (d *Decoder) takeMark(mark uint32) bool {
	return d.Err() == nil && len(d.buf) >= 4 && binary.LittleEndian.Uint32(d.buf) == mark && d.U32() == mark
}

// Schedule reads what [Schedule.AppendTo] wrote.
func (d *Decoder) Schedule() (s Schedule) {
	if !d.takeMark(scheduleMark) {
		return s
	}
	s.Sequence = d.uvarint(math.MaxUint64)
	s.Released = Due{meta.Micros(d.uvarint(math.MaxInt64)), meta.Offset(d.uvarint(uint64(meta.MaxOffset)))}
	valid := s.Sequence > 0
	for i := range d.uvarint(2 * MaxSpans) { // A change may remove all spans and add as many.
		span := Span{First: meta.Offset(d.uvarint(uint64(meta.MaxOffset)))}
		length := d.uvarint(uint64(meta.MaxOffset - span.First))
		span.Next, span.Count = span.First+meta.Offset(length), d.uvarint(length)
		span.Earliest = meta.Micros(d.uvarint(math.MaxInt64))
		valid = valid && (i == 0 || s.Spans[i-1].First < span.First)
		s.Spans = append(s.Spans, span)
	}
	if d.Err() == nil && !valid {
		d.Fail("the schedule of a queue has no sequence, or its spans are not sorted")
	}
	return s
}

// ScheduleChange follows the schedule whose sequence is one lower. Each of its spans replaces the one
// with the same First, or removes it if Count is 0.
//
//	schedule | deferred ranges | reopened ranges | varint removed
type ScheduleChange struct {
	Schedule
	Deferred []Range // These records begin to wait, and are marked done.
	Reopened []Range // Then these, which are due, lose that mark.
	Removed  uint64  // The number of records that left the shard unfinished, although they are marked done.
}

func (c *ScheduleChange) append(b []byte) []byte {
	if c == nil {
		return b
	}
	return binary.AppendUvarint(AppendRanges(AppendRanges(c.AppendTo(b), c.Deferred), c.Reopened), c.Removed)
}

func (d *Decoder) scheduleChange() *ScheduleChange {
	s := d.Schedule()
	if s.Sequence == 0 {
		return nil
	}
	return &ScheduleChange{Schedule: s, Deferred: d.Ranges(), Reopened: d.Ranges(), Removed: d.uvarint(uint64(meta.MaxOffset))}
}
