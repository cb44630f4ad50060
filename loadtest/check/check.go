package check

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Check judges a history.
func Check(h *History) Report {
	c := &checker{h: h, given: make(map[string]*Append, len(h.Appends)), logs: map[Log]*known{}}
	c.count()
	c.settle()
	c.places()
	c.order()
	c.readers()
	for _, log := range c.sorted() {
		if k := c.logs[log]; k.final && !k.wrong { // a wrong log tells nothing about time
			c.moments(log)
		}
	}
	return c.Report
}

type checker struct {
	Report
	h     *History
	given map[string]*Append // by value
	logs  map[Log]*known
}

// known is what is known of a log: the final read or, of a log that was deleted, the
// longest.
type known struct {
	values []string // by offset, from 0
	final  bool     // there is nothing else
	wrong  bool     // something was found
}

// place is where a record is.
type place struct {
	log    Log
	offset uint64
}

func (c *checker) count() {
	for i := range c.h.Appends {
		a := &c.h.Appends[i]
		if c.given[a.Value] != nil {
			c.found(Invented, "the history itself gives %q twice", a.Value)
		}
		c.given[a.Value] = a
		switch a.Outcome {
		case Acked:
			c.Acked++
		case Refused:
			c.Refused++
		default:
			c.Unknown++
		}
	}
}

// settle finds what is in each log, and checks that readers saw offsets without gap
// and repeat.
func (c *checker) settle() {
	for i := range c.h.Reads {
		r := &c.h.Reads[i]
		whole := len(r.Records) == 0 || r.Records[0].Offset == 0
		for i, record := range r.Records {
			if i > 0 && record.Offset != r.Records[i-1].Offset+1 {
				c.found(Reordered, "a reader of %s saw offset %d after %d", r.Log, record.Offset, r.Records[i-1].Offset)
				whole = false
			}
		}
		if r.Final && !whole {
			c.found(Lost, "the final read of %s is not whole", r.Log)
		}
		was := c.logs[r.Log]
		if !whole && !r.Final || was != nil && (was.final || !r.Final && len(was.values) >= len(r.Records)) {
			continue
		}
		values := make([]string, len(r.Records))
		for i := range r.Records {
			values[i] = r.Records[i].Value
		}
		c.logs[r.Log] = &known{values: values, final: r.Final}
	}
}

// sorted lists the logs, the incarnations of a stream in order.
func (c *checker) sorted() []Log {
	return slices.SortedFunc(maps.Keys(c.logs), compareLogs)
}

func compareLogs(a, b Log) int {
	return cmp.Or(strings.Compare(a.Stream, b.Stream), cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Shard, b.Shard))
}

// places judges each record where it is, and finds those that are nowhere.
func (c *checker) places() {
	first := map[string]place{}
	for _, log := range c.sorted() {
		k := c.logs[log]
		for offset, value := range k.values {
			at := place{log, uint64(offset)}
			a, before := c.given[value], place{}
			was, twice := first[value]
			switch {
			case a == nil:
				c.wrong(k, Invented, "%q at offset %d of %s was never given", value, offset, log)
				continue
			case a.Outcome == Refused:
				c.wrong(k, Invented, "%q at offset %d of %s was refused", value, offset, log)
			case twice:
				before = was
			case a.Outcome == Acked && a.Log != log || a.Log.Incarnation != 0 && a.Log.Incarnation != log.Incarnation:
				before = place{a.Log, a.Offset}
			case a.Outcome == Acked && a.Offset != at.offset && a.Offset != Anywhere && !k.holds(a.Offset, value):
				c.wrong(k, Reordered, "%q was acknowledged at offset %d and is at %d of %s", value, a.Offset, offset, log)
			}
			first[value] = at
			switch {
			case before == place{}:
			case before.log.Incarnation != log.Incarnation:
				c.wrong(k, Resurrected, "%q of %s is at offset %d of incarnation %d", value, before.log, offset, log.Incarnation)
			default:
				c.wrong(k, Duplicated, "%q is at offset %d of %s and at %d of %s", value, before.offset, before.log, offset, log)
			}
		}
	}
	for i := range c.h.Appends {
		a := &c.h.Appends[i]
		k := c.logs[a.Log]
		if a.Outcome != Acked || k == nil || k.holds(a.Offset, a.Value) {
			continue
		}
		if at, ok := first[a.Value]; (!ok || at.log != a.Log) && (k.final || a.Offset < uint64(len(k.values))) {
			c.wrong(k, Lost, "%q was acknowledged at offset %d of %s", a.Value, a.Offset, a.Log)
		}
	}
}

// wrong notes a fault of a log.
func (c *checker) wrong(k *known, f Fault, format string, args ...any) {
	k.wrong = true
	c.found(f, format, args...)
}

func (k *known) holds(offset uint64, value string) bool {
	return offset < uint64(len(k.values)) && k.values[offset] == value
}

// order checks that each client's records kept theirs.
func (c *checker) order() {
	type lane struct {
		client int
		log    Log
	}
	next := map[lane]uint64{}
	for i := range c.h.Appends {
		a := &c.h.Appends[i]
		if a.Outcome != Acked || a.Offset == Anywhere {
			continue
		}
		l := lane{a.Client, a.Log}
		if a.Offset < next[l] {
			c.found(Reordered, "%q of client %d was acknowledged at offset %d of %s, behind a later one", a.Value, a.Client, a.Offset, a.Log)
		}
		next[l] = max(next[l], a.Offset+1)
	}
}

// readers holds what each saw against what is known.
func (c *checker) readers() {
	for _, r := range c.h.Reads {
		k := cmp.Or(c.logs[r.Log], &known{})
		for _, record := range r.Records {
			switch {
			case k.holds(record.Offset, record.Value):
			case record.Offset < uint64(len(k.values)):
				c.wrong(k, Differing, "offset %d of %s is %q, and a reader saw %q", record.Offset, r.Log, k.values[record.Offset], record.Value)
			case k.final:
				c.wrong(k, Lost, "a reader saw %q at offset %d of %s", record.Value, record.Offset, r.Log)
			}
		}
	}
}
