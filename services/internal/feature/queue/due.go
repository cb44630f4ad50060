package queue

import (
	"strconv"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	// MaxSchedule is how far ahead a record may be due.
	MaxSchedule = 366 * 24 * time.Hour
	// maxDueText bounds the value of a header, so that parsing it is cheap.
	maxDueText = 64
	// Milliseconds since 1970 have 13 digits. Another number is probably in another unit.
	millisDigits = 13
)

// DueTime returns when a record is due, given the values of [batch.DelayHeader] and [batch.DeliverAtHeader].
// It is 0 if both are nil. Stored schedules depend on it, so the result for a valid value must never change.
func DueTime(delay, deliverAt []byte, appended meta.Micros) (due meta.Micros, _ error) {
	if len(delay) > maxDueText || len(deliverAt) > maxDueText {
		return 0, meta.Invalidf("the header %s or %s is longer than %d bytes", batch.DelayHeader, batch.DeliverAtHeader, maxDueText)
	}
	if delay != nil {
		d, err := unit.ParseDuration(string(delay))
		if err != nil || d < 0 {
			return 0, meta.Invalidf("the header %s is %q: use a duration such as 30s, 10m or 7d", batch.DelayHeader, delay)
		}
		due = max(appended+micros(d), 1)
	}
	if deliverAt == nil {
		return due, nil
	}
	if ms, err := strconv.ParseUint(string(deliverAt), 10, 64); err == nil && len(deliverAt) == millisDigits {
		return max(due, meta.Micros(ms*1000), 1), nil
	}
	at, err := time.Parse(time.RFC3339, string(deliverAt))
	if err != nil {
		return 0, meta.Invalidf("the header %s is %q: use a time such as 2030-01-31T12:00:00Z, or milliseconds since 1970",
			batch.DeliverAtHeader, deliverAt)
	}
	return max(due, meta.MicrosOf(at.Add(time.Microsecond-1)), 1), nil
}

// due returns when the record is due, or 0 if it is not delayed.
func (r *Record) due() meta.Micros { return DueTimeOf(r.Headers, r.AppendTime) }

// DueTimeOf is [DueTime] for the headers of a stored record.
func DueTimeOf(headers []batch.Header, appended meta.Micros) meta.Micros {
	var delay, deliverAt []byte
	for _, h := range headers {
		switch h.Key {
		case batch.DelayHeader:
			delay = h.Value
		case batch.DeliverAtHeader:
			deliverAt = h.Value
		}
	}
	due, _ := DueTime(delay, deliverAt, appended) // Only an earlier release has accepted an invalid value.
	return due
}

func micros(d time.Duration) meta.Micros { return meta.Micros(d / time.Microsecond) }
