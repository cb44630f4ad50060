package entry

import (
	"encoding/binary"
	"math"

	"github.com/varve-io/varve/meta"
)

// This file holds what a queue stores about its jobs from format level 4 on.

// jobsMark takes the place of a count of ranges, which it exceeds, if [Jobs] come first.
const jobsMark = scheduleMark - 1

// NoOutageGrace is the value of [QueuePolicy.OutageMillis] for a queue that counts every failed attempt.
const NoOutageGrace = math.MaxUint32

// QueuePolicy says how fast a queue delivers and retries. A field that is 0 was not set.
//
//	u32 retry | u32 longest retry | u32 outage | f64 rate
type QueuePolicy struct {
	RetryMillis, MaxRetryMillis, OutageMillis uint32
	Rate                                      float64 // Deliveries a second.
}

func (p QueuePolicy) append(b []byte) []byte {
	if p == (QueuePolicy{}) {
		return b
	}
	le := binary.LittleEndian
	b = le.AppendUint32(le.AppendUint32(le.AppendUint32(b, p.RetryMillis), p.MaxRetryMillis), p.OutageMillis)
	return le.AppendUint64(b, math.Float64bits(p.Rate))
}

func (d *Decoder) queuePolicy() QueuePolicy {
	p := QueuePolicy{RetryMillis: d.U32(), MaxRetryMillis: d.U32(), OutageMillis: d.U32(), Rate: math.Float64frombits(d.U64())}
	if d.Err() == nil && (math.IsNaN(p.Rate) || math.Signbit(p.Rate)) {
		d.Fail("invalid rate limit %v", p.Rate)
	}
	return p
}

// Hold keeps the records from First up to Next from being delivered. They are leased if Serial is set, and
// otherwise postponed. In a [JobsChange], a hold with neither Serial nor Until ends the earlier one.
type Hold struct {
	First, Next meta.Offset
	Serial      uint64      // Of the lease of First. Each further record has the next number.
	Millis      uint32      // The length of the leases, from their last extension.
	Until       meta.Micros // The end of a postponement. For leases, 0 or a time up to which they were extended.
	Failed      bool        // The records were postponed because of a failure that costs no attempt.
}

// KeyLocks are the keys of an ordered queue that its redriven records have locked.
type KeyLocks struct {
	Origin, Version uint64   // Among the locks of one origin, those with the higher version are newer.
	Keys            []uint64 // Sorted hashes.
}

// Jobs is the state of a queue beyond its acknowledgements, failures and schedule.
//
//	u32 0xfffffffe | incarnation | lineage | outage |
//	count x (distance from the previous hold | length | serial | milliseconds | until | failed) |
//	count x (due time | offset) | origin | version | count x u64 key
//
// Each list begins with its count, and the numbers without a type are unsigned varints.
type Jobs struct {
	// The leases are valid only in this incarnation and lineage, so a restore ends them.
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Outage      meta.Micros // Since when all jobs fail, or 0.
	Holds       []Hold      // Sorted, and not overlapping.
	Cancelled   []Due       // In the order of their cancellation. The time is 0 unless the record is delayed.
	Locks       KeyLocks
}

// AppendTo encodes the jobs at the end of b. Ranges must follow them. Without an incarnation they take no bytes.
func (j *Jobs) AppendTo(b []byte) []byte {
	if j.Incarnation == 0 {
		return b
	}
	b = binary.LittleEndian.AppendUint32(b, jobsMark)
	b = appendUvarints(b, uint64(j.Incarnation), uint64(j.Lineage), uint64(j.Outage), uint64(len(j.Holds)))
	var end meta.Offset
	for _, h := range j.Holds {
		b = appendUvarints(b, uint64(h.First-end), uint64(h.Next-h.First), h.Serial, uint64(h.Millis), uint64(h.Until))
		b = append(b, 0)
		if h.Failed {
			b[len(b)-1] = 1
		}
		end = h.Next
	}
	b = appendUvarints(b, uint64(len(j.Cancelled)))
	for _, d := range j.Cancelled {
		b = appendUvarints(b, uint64(d.Time), uint64(d.Offset))
	}
	return appendKeys(appendUvarints(b, j.Locks.Origin, j.Locks.Version), j.Locks.Keys)
}

func appendKeys(b []byte, keys []uint64) []byte {
	b = appendUvarints(b, uint64(len(keys)))
	for _, key := range keys {
		b = binary.LittleEndian.AppendUint64(b, key)
	}
	return b
}

// Jobs reads what [Jobs.AppendTo] wrote.
func (d *Decoder) Jobs() (j Jobs) {
	if !d.takeMark(jobsMark) {
		return j
	}
	j.Incarnation, j.Lineage = meta.Incarnation(d.uvarint(math.MaxUint64)), meta.Lineage(d.uvarint(math.MaxUint64))
	j.Outage = meta.Micros(d.uvarint(math.MaxInt64))
	valid := j.Incarnation != 0
	var end meta.Offset
	for range d.uvarint(uint64(d.Rest() / 6)) {
		h := Hold{First: end + meta.Offset(d.uvarint(uint64(meta.MaxOffset-end)))}
		h.Next = h.First + meta.Offset(d.uvarint(uint64(meta.MaxOffset-h.First)))
		h.Serial, h.Millis, h.Until = d.uvarint(math.MaxUint64), uint32(d.uvarint(math.MaxUint32)), meta.Micros(d.uvarint(math.MaxInt64))
		h.Failed = d.Bool()
		j.Holds, end, valid = append(j.Holds, h), h.Next, valid && h.First < h.Next
	}
	for range d.uvarint(uint64(d.Rest() / 2)) {
		j.Cancelled = append(j.Cancelled, Due{meta.Micros(d.uvarint(math.MaxInt64)), meta.Offset(d.uvarint(uint64(meta.MaxOffset)))})
	}
	j.Locks = KeyLocks{Origin: d.uvarint(math.MaxUint64), Version: d.uvarint(math.MaxUint64), Keys: d.keys()}
	if d.Err() == nil && !valid {
		d.Fail("the jobs of a queue have no incarnation, or an empty hold")
	}
	return j
}

func (d *Decoder) keys() (keys []uint64) {
	for i := range d.uvarint(uint64(d.Rest() / 8)) {
		keys = append(keys, d.U64())
		if d.Err() == nil && i > 0 && keys[i-1] >= keys[i] {
			d.Fail("the locked keys of a queue are not sorted")
		}
	}
	return keys
}

// JobsChange adds its lists to those of a queue's [Jobs], and replaces the other fields.
//
//	jobs | count x u64 unlocked key
type JobsChange struct {
	Jobs
	Unlocked []uint64 // Sorted.
}

func (c *JobsChange) append(b []byte) []byte {
	if c == nil {
		return b
	}
	return appendKeys(c.AppendTo(b), c.Unlocked)
}

func (d *Decoder) jobsChange() *JobsChange {
	j := d.Jobs()
	if j.Incarnation == 0 {
		return nil
	}
	return &JobsChange{Jobs: j, Unlocked: d.keys()}
}
