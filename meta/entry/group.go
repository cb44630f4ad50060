package entry

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/varve-io/varve/meta"
)

// This file holds the payloads of the kinds [Group] and [Queue]. Both belong to format level 2.

// MaxMetadata is the longest metadata string of a position, in bytes.
const MaxMetadata = 4096

// Stamp orders the commits of a group's members. The zero value means that a commit has no stamp.
type Stamp struct {
	Lineage    uint64 // The lineage of the coordinator's shard.
	Generation uint64 // Grows within a lineage.
}

// Compare orders stamps by lineage and then by generation.
func (s Stamp) Compare(o Stamp) int {
	return cmp.Or(cmp.Compare(s.Lineage, o.Lineage), cmp.Compare(s.Generation, o.Generation))
}

// QueueSettings are the settings of a group in queue mode. They are either zero or valid.
//
//	with options: u32 timeout | u16 0xffff | u32 flags | with flag 4: policy | with flag 8: push |
//	with flag 16: u16 length, filter
//	u32 lease | u16 attempts | u32 unfinished
type QueueSettings struct {
	LeaseMillis   uint32
	MaxAttempts   uint16
	MaxUnfinished uint32
	Options       QueueOptions
}

// QueueOptions are the settings of format level 3 and above.
type QueueOptions struct {
	TimeoutMillis   uint32      // The longest time for one attempt, or 0.
	Ordered, Paused bool        // They are the flags 1 and 2.
	Policy          QueuePolicy // It is of format level 4.
	Push            QueuePush
	Filter          string // It is of format level 5.
	ExpireJobs      bool   // The queue does not hold back retention. It is flag 32, and needs the feature "safe-defaults".
	// PausedByUndelete gives the reason for Paused. It is flag 64, and needs the feature "safe-defaults".
	PausedByUndelete bool
}

func (o QueueOptions) flags() (flags uint32) {
	if o.Ordered {
		flags |= 1
	}
	if o.Paused {
		flags |= 2
	}
	if o.Policy != (QueuePolicy{}) {
		flags |= 4
	}
	if o.Push != (QueuePush{}) {
		flags |= 8
	}
	if o.Filter != "" {
		flags |= 16
	}
	if o.ExpireJobs {
		flags |= 32
	}
	if o.PausedByUndelete {
		flags |= 64
	}
	return flags
}

// Valid reports whether every setting has a value.
func (s QueueSettings) Valid() bool {
	return s.LeaseMillis > 0 && s.MaxAttempts > 0 && s.MaxAttempts < Done && s.MaxUnfinished > 0
}

// AppendTo encodes the settings at the end of b.
func (s QueueSettings) AppendTo(b []byte) []byte {
	le := binary.LittleEndian
	if o := s.Options; o != (QueueOptions{}) {
		b = le.AppendUint32(le.AppendUint16(le.AppendUint32(b, o.TimeoutMillis), Done), o.flags())
		b = o.Push.AppendTo(o.Policy.append(b))
		if o.Filter != "" {
			b = AppendString16(b, o.Filter)
		}
	}
	return le.AppendUint32(le.AppendUint16(le.AppendUint32(b, s.LeaseMillis), s.MaxAttempts), s.MaxUnfinished)
}

// QueueSettings reads what [QueueSettings.AppendTo] wrote.
func (d *Decoder) QueueSettings() QueueSettings {
	s := QueueSettings{LeaseMillis: d.U32(), MaxAttempts: d.U16(), MaxUnfinished: d.U32()}
	o := QueueOptions{TimeoutMillis: s.LeaseMillis, Ordered: s.MaxUnfinished&1 != 0, Paused: s.MaxUnfinished&2 != 0}
	o.ExpireJobs = s.MaxUnfinished&32 != 0
	o.PausedByUndelete = s.MaxUnfinished&64 != 0
	if s.MaxAttempts == Done && s.MaxUnfinished&4 != 0 {
		o.Policy = d.queuePolicy()
	}
	if s.MaxAttempts == Done && s.MaxUnfinished&8 != 0 {
		o.Push = d.QueuePush()
	}
	if s.MaxAttempts == Done && s.MaxUnfinished&16 != 0 {
		o.Filter = d.String16(math.MaxUint16)
	}
	if s.MaxAttempts == Done && o.flags() == s.MaxUnfinished && o != (QueueOptions{}) {
		s = QueueSettings{LeaseMillis: d.U32(), MaxAttempts: d.U16(), MaxUnfinished: d.U32(), Options: o}
	}
	if d.Err() == nil && s != (QueueSettings{}) && !s.Valid() {
		d.Fail("invalid queue settings %+v", s)
	}
	return s
}

// GroupPayload replaces everything that a shard keeps of a group. If Queue is set, the group is a
// queue in which no record from Offset on has been processed.
//
//	u16 length, group | u8 flags | u64 offset | u64 time | u64 x 2 stamp | u32 leader epoch |
//	u16 length, metadata | queue settings | with flag 2: u64 sequence | with flag 4: u64 ahead
//
// Flag 1 is Unset. Flags 2 and 4 are set if their field is not zero.
type GroupPayload struct {
	Group       string
	Unset       bool // The group has a stamp but no position.
	Offset      meta.Offset
	Time        meta.Micros // When the position was committed. 0 means the time of the entry.
	Stamp       Stamp
	LeaderEpoch uint32
	Metadata    string
	Queue       QueueSettings
	// Sequence orders the commits that have the same stamp.
	Sequence uint64
	// Ahead is the offset that was committed, if that was beyond the tail. Offset is then the tail.
	Ahead meta.Offset
	// Transacted is the offset up to which transactions have moved the position. It follows Ahead with flag 8,
	// and is of format level 3.
	Transacted meta.Offset
	// KeepsCancelled says that the reset of a queue leaves its cancelled jobs done. It is flag 16, and needs the
	// feature "safe-defaults".
	KeepsCancelled bool
}

// The flags of a [GroupPayload].
const (
	groupUnset = 1 << iota
	groupHasSequence
	groupHasAhead
	groupHasTransacted
	groupKeepsCancelled
)

func (p *GroupPayload) flags() (flags uint8) {
	if p.Unset {
		flags |= groupUnset
	}
	if p.Sequence != 0 {
		flags |= groupHasSequence
	}
	if p.Ahead != 0 {
		flags |= groupHasAhead
	}
	if p.Transacted != 0 {
		flags |= groupHasTransacted
	}
	if p.KeepsCancelled {
		flags |= groupKeepsCancelled
	}
	return flags
}

// AppendTo encodes the payload at the end of b.
func (p *GroupPayload) AppendTo(b []byte) []byte {
	le := binary.LittleEndian
	b = append(AppendString16(b, p.Group), p.flags())
	for _, n := range [...]uint64{uint64(p.Offset), uint64(p.Time), p.Stamp.Lineage, p.Stamp.Generation} {
		b = le.AppendUint64(b, n)
	}
	b = AppendString16(le.AppendUint32(b, p.LeaderEpoch), p.Metadata)
	b = p.Queue.AppendTo(b)
	for _, n := range [...]uint64{p.Sequence, uint64(p.Ahead), uint64(p.Transacted)} {
		if n != 0 {
			b = le.AppendUint64(b, n)
		}
	}
	return b
}

// GroupPayload reads what [GroupPayload.AppendTo] wrote.
func (d *Decoder) GroupPayload() GroupPayload {
	name, flags := d.groupName(), d.U8()
	p := GroupPayload{
		Group: name, Unset: flags&groupUnset != 0, Offset: meta.Offset(d.U64()), Time: meta.Micros(d.U64()),
		Stamp: Stamp{d.U64(), d.U64()}, LeaderEpoch: d.U32(), Metadata: d.String16(MaxMetadata), Queue: d.QueueSettings(),
	}
	if flags&groupHasSequence != 0 {
		p.Sequence = d.U64()
	}
	if flags&groupHasAhead != 0 {
		p.Ahead = meta.Offset(d.U64())
	}
	if flags&groupHasTransacted != 0 {
		p.Transacted = meta.Offset(d.U64())
	}
	stamped, queue := p.Stamp != Stamp{}, p.Queue != QueueSettings{}
	p.KeepsCancelled = queue && flags&groupKeepsCancelled != 0
	if d.Err() == nil && (p.Offset > meta.MaxOffset || p.Unset && (!stamped || p.Offset != 0) || stamped && queue) {
		d.Fail("the state of group %s is inconsistent", p.Group)
	}
	if d.Err() == nil && (flags != p.flags() || (p.Sequence != 0 || p.Transacted != 0) && !stamped ||
		p.Ahead != 0 && (!stamped || p.Unset || p.Ahead <= p.Offset || p.Ahead > meta.MaxOffset)) {
		d.Fail("the state of group %s does not match its flags %#x", p.Group, flags)
	}
	return p
}

// Done is the value of [Range.Failures] for records that were acknowledged or dead-lettered. It is
// greater than any count of failures.
const Done = math.MaxUint16

// Range gives the state of the records of a queue from First up to, but not including, Next.
type Range struct {
	First, Next meta.Offset
	Failures    uint16      // The number of failed attempts, or [Done]. It is never 0.
	RetryAt     meta.Micros // The records are not delivered before this time. 0 means at once.
}

// QueuePayload adds acknowledgements and failed attempts to the state of a queue. A record keeps
// its state if that has as many failures or more, so applying a payload twice changes nothing.
//
//	u16 length, group | queue settings | optional change of the schedule | optional change of the jobs | ranges
type QueuePayload struct {
	Group    string
	Settings QueueSettings   // Replace the queue's settings, unless they are zero.
	Ranges   []Range         // Sorted, and not overlapping.
	Schedule *ScheduleChange // Unless it is nil, it is applied before Ranges.
	Jobs     *JobsChange     // Unless it is nil, it is applied after Ranges, which end the holds of their records.
}

// AppendTo encodes the payload at the end of b.
func (p *QueuePayload) AppendTo(b []byte) []byte {
	return AppendRanges(p.Jobs.append(p.Schedule.append(p.Settings.AppendTo(AppendString16(b, p.Group)))), p.Ranges)
}

// QueuePayload reads what [QueuePayload.AppendTo] wrote.
func (d *Decoder) QueuePayload() QueuePayload {
	return QueuePayload{Group: d.groupName(), Settings: d.QueueSettings(), Schedule: d.scheduleChange(), Jobs: d.jobsChange(), Ranges: d.Ranges()}
}

// AppendRanges encodes sorted ranges at the end of b. The numbers in a range are unsigned varints.
//
//	u32 count | count x (distance from the previous range or from 0 | length | failures, 0 for done | retry time)
func AppendRanges(b []byte, ranges []Range) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(ranges)))
	var end meta.Offset
	for _, r := range ranges {
		b = appendUvarints(b, uint64(r.First-end), uint64(r.Next-r.First), uint64(r.Failures%Done), uint64(r.RetryAt))
		end = r.Next
	}
	return b
}

// Ranges reads what [AppendRanges] wrote.
func (d *Decoder) Ranges() []Range {
	const smallest = 4
	var ranges []Range
	var end meta.Offset
	for range d.Length32(d.Rest() / smallest) {
		r := Range{First: end + meta.Offset(d.uvarint(uint64(meta.MaxOffset-end)))}
		r.Next = r.First + meta.Offset(d.uvarint(uint64(meta.MaxOffset-r.First)))
		r.Failures = cmp.Or(uint16(d.uvarint(Done-1)), Done)
		r.RetryAt = meta.Micros(d.uvarint(math.MaxInt64))
		if d.Err() == nil && r.First == r.Next {
			d.Fail("the range at offset %d is empty", r.First)
		}
		if d.Err() != nil {
			return nil
		}
		ranges, end = append(ranges, r), r.Next
	}
	return ranges
}

// uvarint reads an unsigned varint in its shortest form.
func (d *Decoder) uvarint(most uint64) uint64 {
	if d.Err() != nil {
		return 0
	}
	v, n := binary.Uvarint(d.buf)
	if n <= 0 || v > most || n > 1 && d.buf[n-1] == 0 {
		d.Fail("invalid varint: want a number up to %d in its shortest form", most)
		return 0
	}
	d.Bytes(n)
	return v
}

func (d *Decoder) groupName() string {
	name := d.String16(meta.MaxWideNameLen)
	if err := ValidateStoredGroup(name); d.Err() == nil && err != nil {
		d.Fail("%v", err)
	}
	return name
}

// DecodeGroup reads the payload of a [Group] entry.
func DecodeGroup(b []byte) (GroupPayload, error) {
	d := Decoder{buf: b}
	p := d.GroupPayload()
	return p, d.Finish("group state")
}

// DecodeQueue reads the payload of a [Queue] entry.
func DecodeQueue(b []byte) (QueuePayload, error) {
	d := Decoder{buf: b}
	p := d.QueuePayload()
	return p, d.Finish("queue progress")
}
