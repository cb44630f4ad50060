package catalog

import (
	"slices"

	"github.com/varve-io/varve/meta"
)

// maxTimestampChanges is small because every archive mark and manifest repeats the stream's row.
const maxTimestampChanges = 32

// timestampTypeProperty is the config of a topic that selects the type of its timestamps.
const timestampTypeProperty = "message.timestamp.type"

// TimestampChanges has the times at which a topic's message.timestamp.type has changed, in ascending order.
// They are stored as one string, separated by spaces.
type TimestampChanges []meta.Micros

// String returns the stored form.
func (c TimestampChanges) String() string { return joinList(c, " ", formatMicros) }

// MarshalText implements [encoding.TextMarshaler].
func (c TimestampChanges) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (c *TimestampChanges) UnmarshalText(text []byte) (err error) {
	*c, err = splitList(string(text), " ", parseMicros)
	return err
}

// With returns a new list that has a further change. If there are too many, it forgets the oldest two, so that the
// records between those get the type of their neighbours.
func (c TimestampChanges) With(at meta.Micros) TimestampChanges {
	if len(c) > 0 {
		at = max(at, c[len(c)-1])
	}
	times := append(slices.Clip(c), at)
	if len(times) > maxTimestampChanges {
		return times[2:]
	}
	return times
}

// TimestampTypes says which time of a record Kafka's clients see. Every batch is stored with its create times and
// its append time, and shows the kind that message.timestamp.type selected when it was appended.
type TimestampTypes struct {
	AppendTime bool // New records show their append time.
	Changes    TimestampChanges
}

// TimestampTypes returns the types of the stream's timestamps.
func (c StreamConfig) TimestampTypes() TimestampTypes {
	return TimestampTypes{
		AppendTime: c.Properties[timestampTypeProperty] == "LogAppendTime",
		Changes:    c.TimestampChanges,
	}
}

// ShowsAppendTime reports whether a record that was appended at a time shows that time.
func (t TimestampTypes) ShowsAppendTime(appended meta.Micros) bool {
	shows := t.AppendTime
	for _, change := range t.Changes {
		if change > appended {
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
	for _, from := range t.Changes {
		periods = append(periods, TimestampPeriod{from, t.ShowsAppendTime(from)})
	}
	return slices.Compact(periods) // Two changes may have the same time.
}
