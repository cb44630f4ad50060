package queue

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func testSlots(n meta.Offset) slotTable {
	slots := slotTable{}
	for offset := range n {
		slots[offset] = &slot{offset: offset}
	}
	return slots
}

func TestKeyOrderPassesAKeyInOrder(t *testing.T) {
	for _, c := range []struct {
		name    string
		keys    []uint64 // By offset.
		trimmed []meta.Offset
		want    []meta.Offset // The order in which the records get their keys.
	}{
		{name: "no keys", keys: []uint64{0, 0}, want: []meta.Offset{0, 1}},
		{name: "one key", keys: []uint64{7, 7, 7}, want: []meta.Offset{0, 1, 2}},
		{name: "two keys", keys: []uint64{7, 7, 9, 9}, want: []meta.Offset{0, 2, 1, 3}},
		{name: "a waiting record is trimmed", keys: []uint64{7, 7, 7}, trimmed: []meta.Offset{1}, want: []meta.Offset{0, 2}},
		{name: "all waiting records are trimmed", keys: []uint64{7, 7}, trimmed: []meta.Offset{1}, want: []meta.Offset{0}},
	} {
		o := newKeyOrder(mutations{})
		slots := testSlots(meta.Offset(len(c.keys)))
		var got []meta.Offset
		for i, key := range c.keys {
			if s := slots[meta.Offset(i)]; o.claim(s, key) {
				got = append(got, s.offset)
			}
		}
		for _, offset := range c.trimmed {
			o.withdraw(slots[offset])
			delete(slots, offset)
		}
		for i := 0; i < len(got); i++ {
			if next := o.release(slots[got[i]], slots); next != nil {
				got = append(got, next.offset)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: order = %v, want %v", c.name, got, c.want)
		}
		if o.blocked != 0 || o.heldKeys() != 0 {
			t.Errorf("%s: %d blocked records and %d held keys remain, want none", c.name, o.blocked, o.heldKeys())
		}
	}
}

func TestKeyOrderJoinsDelayedRecordsByDueTime(t *testing.T) {
	for _, c := range []struct {
		dueBy meta.Micros
		want  []meta.Offset
	}{
		{9, nil},
		{10, []meta.Offset{1}},
		{never, []meta.Offset{1, 0, 2}},
	} {
		o := newKeyOrder(mutations{})
		slots := testSlots(3)
		for i, due := range []meta.Micros{20, 10, 20} {
			o.arrive(slots[meta.Offset(i)], 7, due)
		}
		var got []meta.Offset
		for {
			s, claimed := o.join(slots, c.dueBy)
			if s == nil {
				break
			}
			if first := len(got) == 0; claimed != first {
				t.Errorf("due by %d: offset %d has the key: %t, want %t", c.dueBy, s.offset, claimed, first)
			}
			got = append(got, s.offset)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("due by %d: joined %v, want %v", c.dueBy, got, c.want)
		}
	}
}

func TestKeyOrderSetsARequestedKey(t *testing.T) {
	for _, c := range []struct {
		name       string
		slot       slot
		start      meta.Offset
		read, held bool
	}{
		{name: "inherited lease", slot: slot{state: leased}, read: true, held: true},
		{name: "arriving record", slot: slot{state: blocked}, read: true},
		{name: "acknowledged meanwhile", slot: slot{state: storing, failures: entry.Done}, read: true},
		{name: "trimmed", slot: slot{state: leased}, start: 1},
	} {
		o := newKeyOrder(mutations{})
		slots := slotTable{0: &c.slot}
		o.requestKey(&c.slot)
		_, read := o.nextUnkeyed(slots, c.start)
		if read {
			o.setKey(slots, 7)
		}
		if held := o.heldKeys() == 1; read != c.read || held != c.held {
			t.Errorf("%s: read = %t, held = %t, want %t, %t", c.name, read, held, c.read, c.held)
		}
		if o.lacksKeys() {
			t.Errorf("%s: the request remains, want it removed", c.name)
		}
	}
}
