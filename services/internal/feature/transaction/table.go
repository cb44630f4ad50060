package transaction

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

// table holds the states of a partition, and knows which of them its log lacks. It never changes a state in place.
type table struct {
	lineage meta.Lineage
	clock   uint64
	time    meta.Micros // The wall clock.

	states   map[Name]*State
	byNumber map[entry.Stamp]*State
	active   map[Name]*State // Those with an unfinished transaction.
	changed  map[Name]bool

	counts, sizes map[string]int // By namespace.
	memory        *share.Pool
	bytes         int
	lastIdle      meta.Micros // When forgetIdle last looked.
}

func newTable(lineage meta.Lineage, memory *share.Pool) table {
	return table{
		lineage: lineage, memory: memory, states: map[Name]*State{}, byNumber: map[entry.Stamp]*State{},
		active: map[Name]*State{}, changed: map[Name]bool{}, counts: map[string]int{}, sizes: map[string]int{},
	}
}

// set replaces the state of an id, or removes it if s is nil.
func (t *table) set(name Name, s *State) {
	old := t.states[name]
	growth := s.cost() - old.cost()
	t.bytes += s.size() - old.size()
	t.sizes[name.Namespace] += growth
	t.memory.Add(name.Namespace, int64(growth))
	if old != nil {
		t.counts[name.Namespace]--
		delete(t.states, name)
		delete(t.active, name)
		delete(t.byNumber, old.Last.Number)
	}
	if s == nil {
		if t.counts[name.Namespace] == 0 {
			delete(t.counts, name.Namespace)
			delete(t.sizes, name.Namespace)
		}
		return
	}
	t.counts[name.Namespace]++
	t.states[name] = s
	if s.Last.Phase != Empty {
		t.byNumber[s.Last.Number] = s
	}
	if s.Last.Phase.Unfinished() {
		t.active[name] = s
	} else {
		s.Last.Participants = compacted(s.Last.Participants)
	}
}

func (t *table) store(s *State) {
	s.Used = t.time
	t.set(s.Name, s)
	t.changed[s.Name] = true
}

// unfinished returns the states with an unfinished transaction, oldest first.
func (t *table) unfinished() []*State {
	return slices.SortedFunc(maps.Values(t.active), func(a, b *State) int { return a.Last.Number.Compare(b.Last.Number) })
}

// record is the value of a record of the log. It may have only the clock.
type record struct {
	Clock   uint64 `json:"clock"`
	State   *State `json:"state,omitempty"`
	Removed *Name  `json:"removed,omitempty"`
}

func (r record) encode() []byte {
	value, _ := json.Marshal(r) // It holds only strings, integers and booleans.
	return value
}

// takeChanges returns the records that the log lacks.
func (t *table) takeChanges() (values [][]byte) {
	for _, name := range slices.SortedFunc(maps.Keys(t.changed), func(a, b Name) int { return strings.Compare(a.ID, b.ID) }) {
		r := record{Clock: t.clock, State: t.states[name]}
		if r.State == nil {
			r.Removed = &name
		}
		values = append(values, r.encode())
	}
	clear(t.changed)
	return values
}

// records returns records that replace all earlier ones.
func (t *table) records() [][]byte {
	values := [][]byte{record{Clock: t.clock}.encode()}
	for _, s := range t.states {
		values = append(values, record{Clock: t.clock, State: s}.encode())
	}
	return values
}

// apply loads a record. It refuses unknown fields, because rewriting the log would drop them.
func (t *table) apply(value []byte) error {
	var r record
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return err
	}
	t.clock = max(t.clock, r.Clock)
	switch s := r.State; {
	case r.Removed != nil:
		t.set(*r.Removed, nil)
	case s == nil:
	case !slices.IsSortedFunc(s.Last.Participants, byShard),
		!slices.Contains([]Phase{Empty, Open, Committing, Aborting, Committed, Aborted}, s.Last.Phase):
		return errors.New("the state of a transactional id is not valid")
	default:
		t.set(s.Name, s)
	}
	return nil
}
