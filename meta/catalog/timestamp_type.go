package catalog

import (
	"slices"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// maxTimestampChanges is small because every archive mark and manifest repeats the stream's row.
const maxTimestampChanges = 32

// TimestampChanges has the times at which a topic's message.timestamp.type has changed. They are in
// microseconds, in ascending order, and separated by spaces.
type TimestampChanges string

// With adds a change. If there are too many, it forgets the oldest two, so that the records between
// those get the type of their neighbours.
func (c TimestampChanges) With(at meta.Micros) TimestampChanges {
	times := strings.Fields(string(c))
	if len(times) > 0 {
		at = max(at, parseMicros(times[len(times)-1]))
	}
	times = append(times, strconv.FormatInt(int64(at), 10))
	if len(times) > maxTimestampChanges {
		times = times[2:]
	}
	return TimestampChanges(strings.Join(times, " "))
}

func parseMicros(text string) meta.Micros {
	n, _ := strconv.ParseInt(text, 10, 64) // Only With writes the text.
	return meta.Micros(n)
}

// TimestampTypes says which time of a record Kafka's clients see. Every batch is stored with its create times and
// its append time, and shows the kind that message.timestamp.type selected when it was appended.
type TimestampTypes struct {
	AppendTime bool // New records show their append time.
	Changes    TimestampChanges
}

// TimestampTypes returns the types of the stream's timestamps.
func (c StreamConfig) TimestampTypes() TimestampTypes {
	return TimestampTypes{strings.Contains(string(c.Properties), "message.timestamp.type=LogAppendTime"), c.TimestampChanges}
}

// ShowsAppendTime reports whether a record that was appended at a time shows that time.
func (t TimestampTypes) ShowsAppendTime(appended meta.Micros) bool {
	shows := t.AppendTime
	for change := range strings.FieldsSeq(string(t.Changes)) {
		if parseMicros(change) > appended {
			shows = !shows
		}
	}
	return shows
}

// TimestampPeriod is a range of append times in which all records have one type of timestamp. It ends where the next begins.
type TimestampPeriod struct {
	From       meta.Micros
	AppendTime bool
}

// Periods returns all periods in order. The first begins at 0.
func (t TimestampTypes) Periods() []TimestampPeriod {
	periods := []TimestampPeriod{{0, t.ShowsAppendTime(0)}}
	for change := range strings.FieldsSeq(string(t.Changes)) {
		from := parseMicros(change)
		periods = append(periods, TimestampPeriod{from, t.ShowsAppendTime(from)})
	}
	return slices.Compact(periods) // Two changes may have the same time.
}

// timestampChangesAfter returns the changes of a stream once its settings are next.
func (x Streams) timestampChangesAfter(old, next StreamConfig) TimestampChanges {
	if old.TimestampTypes().AppendTime == next.TimestampTypes().AppendTime {
		return old.TimestampChanges
	}
	return old.TimestampChanges.With(meta.MicrosOf(x.c.opt.Now()) + 1)
}
