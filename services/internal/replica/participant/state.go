package participant

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// MaxOpen is the most transactions that a shard has open.
	MaxOpen = 1024
	// maxBytes is the size of a state from which no transaction begins.
	maxBytes = 512 << 10
	// maxEnded is how many end markers a shard remembers one by one.
	maxEnded = 32
)

// ErrNotOpen refuses a batch or a position whose transaction is not open in the shard. The next attempt asks
// the coordinator again.
var ErrNotOpen = meta.Errorf(meta.ErrUnavailable, "the transaction is not open in this shard: try again")

// ErrPending refuses what has to wait for the end of a transaction.
var ErrPending = meta.Errorf(meta.ErrUnavailable, "a transaction is open in this shard: try again, and see `varve transaction list`")

// Open is a transaction that has begun in a shard and has not ended there.
type Open struct {
	Marker
	First, Next meta.Offset // They bound its records, and are equal while it has none.
	Positions   []*entry.GroupPayload
}

// State is what a shard keeps of transactions. Nil is the state of a shard that has never taken part in one.
type State struct {
	open    []*Open
	aborted Ranges // By first offset.
	chunks  []Chunk

	ended      []ended     // The latest end markers, oldest first.
	floor      entry.Stamp // The latest decision among the earlier ones.
	lastCommit entry.Stamp

	hidden    meta.Offset // See [State.Hidden].
	forgotten meta.Offset // The end of the ranges that trims have removed.
	changed   meta.LSN
	bytes     int
}

type ended struct{ number, at entry.Stamp }

// value returns a copy that shares the state's slices.
func (s *State) value() State {
	if s == nil {
		return State{}
	}
	return *s
}

// Open returns the open transactions, oldest first. The caller must not change them.
func (s *State) Open() []*Open { return s.value().open }

// LastCommit returns the latest decision among the transactions that have committed here.
func (s *State) LastCommit() entry.Stamp { return s.value().lastCommit }

// Hidden returns how many offsets at the end of the shard hold only open or aborted records.
func (s *State) Hidden() meta.Offset { return s.value().hidden }

// Forgotten returns the offset below which aborted records can no longer be recognized.
func (s *State) Forgotten() meta.Offset { return s.value().forgotten }

// Changed returns the LSN of the last entry of the kind [entry.Transaction].
func (s *State) Changed() meta.LSN { return s.value().changed }

// Bytes returns the most that the encoded state can take until a transaction begins or adds a position.
func (s *State) Bytes() int { return s.value().bytes }

// Of returns the open transaction of a producer id, or nil.
func (s *State) Of(producer int64) *Open {
	for _, o := range s.Open() {
		if o.Producer.ID == producer {
			return o
		}
	}
	return nil
}

// Named returns the open transaction that a marker names, or nil.
func (s *State) Named(m Marker) *Open {
	if o := s.Of(m.Producer.ID); o != nil && o.Number == m.Number {
		return o
	}
	return nil
}

// Takes reports whether a batch of a producer may join its open transaction without a begin marker.
func (s *State) Takes(p Producer, lineage meta.Lineage) bool {
	o := s.Of(p.ID)
	return o != nil && o.Producer == p && o.Lineage == lineage && o.First < o.Next
}

// Position returns the position that the transaction has for a group, or nil.
func (o *Open) Position(group string) *entry.GroupPayload {
	for _, p := range o.Positions {
		if p.Group == group {
			return p
		}
	}
	return nil
}

// Pending reports whether an open transaction has a position for a group.
func (s *State) Pending(group string) bool {
	return slices.ContainsFunc(s.Open(), func(o *Open) bool { return o.Position(group) != nil })
}

// Stable returns the offset of the first open record, or else the tail.
func (s *State) Stable(tail meta.Offset) meta.Offset {
	for _, o := range s.Open() {
		if o.First < o.Next {
			tail = min(tail, o.First)
		}
	}
	return tail
}

// Changes reports whether an end marker has to be stored. So has one whose begin marker may still come.
func (s *State) Changes(end Marker) bool {
	return s.Named(end) != nil || !s.remembers(end.Number) && end.At.Compare(s.value().floor) > 0
}

func (s *State) remembers(number entry.Stamp) bool {
	return slices.ContainsFunc(s.value().ended, func(e ended) bool { return e.number == number })
}

// Admit returns an error if the transaction of a begin marker, which is not open, may not begin.
func (s *State) Admit(begin Marker) error {
	switch {
	case s.remembers(begin.Number), begin.At.Compare(s.value().floor) < 0:
		return ErrNotOpen
	case s.Of(begin.Producer.ID) != nil: // An abandon has lost the end of the previous one.
		return ErrPending
	case len(s.Open()) >= MaxOpen:
		return meta.Errorf(meta.ErrExhausted, "%d transactions are open, which is the limit: use fewer producers or more shards", MaxOpen)
	case s.Bytes() >= maxBytes:
		return meta.Errorf(meta.ErrExhausted, "the state of transactions has reached its limit of %d bytes: "+
			"end the oldest transaction, check the bucket, or trim the stream", maxBytes)
	}
	return nil
}

// Waiting returns the number and the size of the positions of open transactions.
func (s *State) Waiting() (count, bytes int) {
	for _, o := range s.Open() {
		for _, p := range o.Positions {
			count, bytes = count+1, bytes+PositionBytes(p)
		}
	}
	return count, bytes
}

// AdmitPosition returns an error if waiting positions would take the space in which transactions begin.
func (s *State) AdmitPosition() error {
	if _, bytes := s.Waiting(); bytes >= maxBytes/4 {
		return meta.Errorf(meta.ErrExhausted, "the positions of open transactions have reached their limit of %d bytes: end a transaction", maxBytes/4)
	}
	return nil
}

// WithBatch returns the state after a batch with the offsets from first up to next.
func (s *State) WithBatch(producer int64, first, next meta.Offset) *State {
	o := s.Of(producer)
	if o == nil && s.Hidden() == 0 {
		return s
	}
	n := *s
	if o == nil {
		n.hidden = 0
		return &n
	}
	o = n.edit(o)
	if o.First == o.Next {
		o.First = first
	}
	o.Next = next
	n.hidden += next - first
	return &n
}

// edit replaces an open transaction of a new state with a copy, which it returns.
func (s *State) edit(o *Open) *Open {
	i := slices.Index(s.open, o)
	s.open = slices.Clone(s.open)
	s.open[i] = new(*o)
	return s.open[i]
}

// With returns the state after an entry.
func (s *State) With(e *Entry, lsn meta.LSN, tail meta.Offset) *State {
	n, o := s.value(), s.Named(e.Marker)
	n.changed = lsn
	switch {
	case e.Op == Begin && s.Of(e.Producer.ID) == nil:
		n.open = append(slices.Clip(n.open), &Open{Marker: e.Marker})
	case e.Op == Position && o != nil:
		o = n.edit(o)
		o.Positions = append(without(o.Positions, func(p *entry.GroupPayload) bool { return p.Group == e.Position.Group }), e.Position)
	case e.Op == Spill && len(n.aborted) > 0 && n.aborted[0].First < e.Below:
		n.aborted = without(n.aborted, func(r Range) bool { return r.First < e.Below })
		n.chunks = append(slices.Clip(n.chunks), e.Chunk)
	case e.Ends():
		if len(n.ended) == maxEnded {
			n.floor, n.ended = latest(n.floor, n.ended[0].at), n.ended[1:]
		}
		n.ended = slices.Concat(n.ended, []ended{{e.Number, e.At}})
		if o != nil {
			n.end(o, e.Marker, tail)
		}
	}
	return n.measured()
}

// end removes an open transaction from a new state.
func (s *State) end(o *Open, m Marker, tail meta.Offset) {
	s.open = without(s.open, func(other *Open) bool { return other == o })
	if m.Op == Commit {
		s.lastCommit, s.hidden = latest(s.lastCommit, m.At), min(s.hidden, tail-o.Next)
	} else if o.First < o.Next {
		i, _ := slices.BinarySearchFunc(s.aborted, o.First, func(r Range, first meta.Offset) int { return cmp.Compare(r.First, first) })
		s.aborted = slices.Insert(slices.Clip(s.aborted), i, Range{o.Producer.ID, o.First, o.Next})
	}
}

// Trimmed returns the state without the ranges that end below a new start offset.
func (s *State) Trimmed(start meta.Offset) *State {
	if s == nil {
		return nil
	}
	n := *s
	gone := func(next meta.Offset) bool {
		if next <= start {
			n.forgotten = max(n.forgotten, next)
		}
		return next <= start
	}
	n.aborted = without(n.aborted, func(r Range) bool { return gone(r.Next) })
	n.chunks = without(n.chunks, func(c Chunk) bool { return gone(c.Next) })
	return n.measured()
}

// Detached returns the state for a copy of the shard that no coordinator knows. All open transactions are aborted.
func (s *State) Detached() *State {
	if s == nil {
		return nil
	}
	n := *s
	for _, o := range s.open {
		n.end(o, Marker{Op: Abort}, 0)
	}
	n.ended, n.floor, n.lastCommit = nil, entry.Stamp{}, entry.Stamp{}
	return n.measured()
}

// Salvaged returns the state for a log that ends at lsn and next, whereas its own ended at the offset was.
func (s *State) Salvaged(lsn meta.LSN, was, next meta.Offset) *State {
	if s == nil {
		return nil
	}
	n := *s
	n.changed, n.forgotten, n.hidden = min(n.changed, lsn), min(n.forgotten, next), 0
	if next <= was {
		n.hidden = s.hidden - min(s.hidden, was-next)
	}
	for _, o := range s.open {
		o = n.edit(o)
		o.Next = min(o.Next, next)
		if o.First >= o.Next {
			o.First, o.Next = 0, 0
		}
	}
	n.aborted = n.aborted.Within(0, next)
	n.chunks = without(n.chunks, func(c Chunk) bool { return c.First >= next })
	for i := range n.chunks {
		n.chunks[i].Next = min(n.chunks[i].Next, next)
	}
	return n.measured()
}

// without returns a copy of a list without the elements that match.
func without[S ~[]T, T any](list S, match func(T) bool) S {
	return slices.DeleteFunc(slices.Clone(list), match)
}

func latest(a, b entry.Stamp) entry.Stamp {
	if a.Compare(b) > 0 {
		return a
	}
	return b
}
