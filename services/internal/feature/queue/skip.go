package queue

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// This file decides which records a queue marks done without delivering them.

// The headers of a copy in a feed that concern queues.
const (
	SourcePrefix    = "varve-source-"
	OmittedHeader   = SourcePrefix + "omitted"   // The copy lacks the headers of its original.
	RecoveredHeader = SourcePrefix + "recovered" // An undelete has brought the original back.
)

// OmittedForSize is the value of [OmittedHeader] if the original was too large for the feed.
const OmittedForSize = "size"

// Feed is what a lane knows of its stream if that is a feed. Its method does not block.
type Feed interface {
	// Purged reports whether the source of a copy was purged.
	Purged(copied *batch.Record) bool
}

// The reasons to skip a record, which are the values of a metric's label.
const (
	skipFiltered  = "filtered"
	skipPurged    = "purged"
	skipRecovered = "recovered"
)

func (l *lane) purged(r *Record) bool { return l.feed != nil && l.feed.Purged(&r.Record) }

// readsFeed reports whether the lane's shard belongs to a feed, whose only gaps are the copies from purged sources.
func (l *lane) readsFeed() bool { return l.feed != nil && !l.machine.internal }

// skipPurgedGap marks the offset that peek has returned as done. The gap that has it ends at next. l.mu is held.
func (l *lane) skipPurgedGap(next meta.Offset) {
	skipped := l.service.metrics.skipped.WithLabelValues(skipPurged)
	switch m := l.machine; {
	case m.order.lacksKeys():
		m.order.setKey(m.slots, 0)
	case m.atCursor():
		skipped.Add(float64(next - m.cursor))
		m.passOver(next)
	default:
		skipped.Inc()
		m.store(m.take(), entry.Done, 0)
	}
}

// skipReason returns why a record must not be delivered, or "". l.mu is held.
func (l *lane) skipReason(r *Record) string {
	filter := l.machine.filter
	switch {
	case l.purged(r):
		return skipPurged
	case l.machine.internal: // An operator has asked for a redriven job.
		return ""
	case l.feed != nil && hasHeader(r, RecoveredHeader) && !filter.requires(RecoveredHeader):
		return skipRecovered
	case l.rejectReason(r) != "": // It cannot be judged, and becomes a dead letter.
		return ""
	case len(filter) > 0 && l.feed != nil && hasHeader(r, OmittedHeader):
		filter = filter.onSource()
	}
	if !filter.Matches(r.Headers) {
		return skipFiltered
	}
	return ""
}

// rejectReason returns why a record becomes a dead letter in place of being delivered, or "". l.mu is held.
func (l *lane) rejectReason(r *Record) string {
	if r.HeadersDropped {
		return "the record has too many headers to be delivered; its dead letter has none"
	}
	if l.readsFeed() && slices.ContainsFunc(r.Headers, isOmittedForSize) {
		return "the record was too large for the feed, so its copy has no value; read it from its source"
	}
	return ""
}

func isOmittedForSize(h batch.Header) bool {
	return h.Key == OmittedHeader && string(h.Value) == OmittedForSize
}

func hasHeader(r *Record, name string) bool {
	return slices.ContainsFunc(r.Headers, func(h batch.Header) bool { return h.Key == name })
}

func (f Filter) requires(name string) bool {
	return slices.ContainsFunc(f, func(c condition) bool { return c.name == name && !c.negated })
}

// onSource returns the conditions that can be judged of a copy without its original's headers.
func (f Filter) onSource() Filter {
	return slices.DeleteFunc(slices.Clone(f), func(c condition) bool { return !strings.HasPrefix(c.name, SourcePrefix) })
}

// noteSkipped counts a record that is at the cursor or below it. l.mu is held.
func (l *lane) noteSkipped(reason string) {
	l.service.metrics.skipped.WithLabelValues(reason).Inc()
	if reason == skipPurged {
		l.purgedBelow = l.machine.cursor + 1
	}
}

// skipAtCursor marks the record that peek has returned as done if it is skipped and needs no slot, so that it waits
// for no key. A delayed record is skipped only when it is due, because a scan of the schedule would find it again.
// l.mu is held.
func (l *lane) skipAtCursor(r *Record) bool {
	m := l.machine
	if !m.atCursor() {
		return false
	}
	reason := l.skipReason(r)
	if reason == "" || r.due() != 0 {
		return false
	}
	l.noteSkipped(reason)
	m.passOver(m.cursor + 1)
	return true
}

// skipAdmitted marks a record as done if it is skipped, in place of leasing it. l.mu is held.
func (l *lane) skipAdmitted(r *Record) bool {
	reason := l.skipReason(r)
	if reason == "" {
		return false
	}
	l.noteSkipped(reason)
	l.machine.store(l.machine.take(), entry.Done, 0)
	return true
}

// ValidateFilterOnBareCopies refuses a filter for a feed that copies no headers, of which it could select nothing.
func ValidateFilterOnBareCopies(text string) error {
	filter, _ := ParseFilter(text) // [Settings.Validate] reports that error.
	for _, name := range filter.Names() {
		if !strings.HasPrefix(name, SourcePrefix) {
			return meta.Invalidf("the feed copies no values or headers, so a filter cannot see the header %q: use a feed that copies them", name)
		}
	}
	return nil
}
