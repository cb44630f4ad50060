package queue

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	defaultAttempts  = 10 // With the default back-off, they last about an hour.
	defaultGrace     = 15 * time.Minute
	minRate, maxRate = 1.0 / (24 * 60 * 60), 1e6
)

// Settings are the settings of a queue. In a request, a zero field keeps its current value.
type Settings struct {
	Lease         time.Duration
	MaxAttempts   uint32
	MaxUnfinished uint32 // For each shard.

	Ordered, Paused Switch
	// In a request, [None] removes one of these.
	JobTimeout, RetryDelay, MaxRetryDelay time.Duration
	RateLimit                             float64
	// OutageGrace is [None] if the queue does not probe, and 0 if it was not set. See [Settings.Grace].
	OutageGrace time.Duration
	// Filter is the text of a [Filter]. In a request, [NoFilter] removes it.
	Filter string
	// ExpireJobs lets retention, compaction and the expiry of the stream remove what the queue has not finished.
	ExpireJobs Switch
	// PausedByUndelete gives the reason for Paused. A request cannot set it, and removes it by setting Paused.
	PausedByUndelete bool
}

// NoFilter is no valid UTF-8, so no client can send it as a filter.
const NoFilter = "\xff"

// filterText returns the filter without the value [NoFilter].
func (s Settings) filterText() string {
	if s.Filter == NoFilter {
		return ""
	}
	return s.Filter
}

// HasFilter reports whether the settings have a filter.
func (s Settings) HasFilter() bool { return s.filterText() != "" }

// None turns a setting off.
const None = -1

// Switch is a setting that is on or not. Only a request has the value Off.
type Switch int8

// The values of a switch besides 0.
const (
	On  Switch = 1
	Off Switch = -1
)

// String implements [fmt.Stringer].
func (s Switch) String() string { return map[Switch]string{On: "on", Off: "off"}[s] }

func switchOf(on bool) Switch {
	if on {
		return On
	}
	return 0
}

// Grace returns for how long a queue with these complete settings probes.
func (s Settings) Grace() time.Duration {
	if s.OutageGrace == 0 {
		return defaultGrace
	}
	return max(s.OutageGrace, 0)
}

// Validate checks the fields that are not zero.
func (s Settings) Validate() error {
	check := func(name string, d, least time.Duration) error {
		if d != 0 && d != None && (d < least || d > MaxDelay) {
			return meta.Invalidf("%s of %s is out of range: use %s to 7d, or 0 for none", name, d, least)
		}
		return nil
	}
	if _, err := ParseFilter(s.filterText()); err != nil {
		return err
	}
	switch validRate := s.RateLimit >= minRate && s.RateLimit <= maxRate; {
	case s.Lease != 0 && (s.Lease < MinLease || s.Lease > MaxLease):
		return meta.Invalidf("a lease of %s is out of range: use %s to %s", s.Lease, MinLease, MaxLease)
	case s.MaxAttempts > MaxAttempts:
		return meta.Invalidf("%d attempts are too many: use 1 to %d", s.MaxAttempts, MaxAttempts)
	case s.MaxUnfinished > MaxUnfinished:
		return meta.Invalidf("a limit of %d unfinished records is too high: use 1 to %d", s.MaxUnfinished, MaxUnfinished)
	case s.RateLimit != 0 && s.RateLimit != None && !validRate:
		return meta.Invalidf("the rate limit is out of range: use one job a day to 1,000,000 a second, or 0 for none")
	case s.MaxRetryDelay > 0 && s.MaxRetryDelay < s.RetryDelay:
		return meta.Invalidf("the retry delay of %s exceeds the longest retry delay of %s: raise that too", s.RetryDelay, s.MaxRetryDelay)
	}
	return cmp.Or(check("a job timeout", s.JobTimeout, MinLease), check("a retry delay", s.RetryDelay, time.Millisecond),
		check("a longest retry delay", s.MaxRetryDelay, time.Millisecond), check("an outage grace period", s.OutageGrace, time.Second))
}

// over fills the zero fields from base, and those that are still zero with the defaults.
func (s Settings) over(base Settings) Settings {
	return Settings{
		Lease:       cmp.Or(s.Lease, base.Lease, 30*time.Second),
		MaxAttempts: cmp.Or(s.MaxAttempts, base.MaxAttempts, defaultAttempts), MaxUnfinished: cmp.Or(s.MaxUnfinished, base.MaxUnfinished, 10_000),
		JobTimeout: cmp.Or(s.JobTimeout, base.JobTimeout), Ordered: cmp.Or(s.Ordered, base.Ordered), Paused: cmp.Or(s.Paused, base.Paused),
		RetryDelay: cmp.Or(s.RetryDelay, base.RetryDelay), MaxRetryDelay: cmp.Or(s.MaxRetryDelay, base.MaxRetryDelay),
		RateLimit: cmp.Or(s.RateLimit, base.RateLimit), OutageGrace: cmp.Or(s.OutageGrace, base.OutageGrace),
		Filter: cmp.Or(s.Filter, base.Filter), ExpireJobs: cmp.Or(s.ExpireJobs, base.ExpireJobs),
		PausedByUndelete: s.PausedByUndelete || base.PausedByUndelete && s.Paused == 0,
	}
}

func (s Settings) stored() entry.QueueSettings {
	s = s.over(Settings{})
	p := entry.QueuePolicy{
		RetryMillis: uint32(s.RetryDelay.Milliseconds()), MaxRetryMillis: uint32(s.MaxRetryDelay.Milliseconds()),
		OutageMillis: uint32(s.OutageGrace.Milliseconds()), Rate: max(s.RateLimit, 0),
	}
	if s.OutageGrace == None {
		p.OutageMillis = entry.NoOutageGrace
	}
	return entry.QueueSettings{
		LeaseMillis: uint32(s.Lease.Milliseconds()), MaxAttempts: uint16(s.MaxAttempts), MaxUnfinished: s.MaxUnfinished,
		Options: entry.QueueOptions{
			TimeoutMillis: uint32(s.JobTimeout.Milliseconds()), Ordered: s.Ordered == On, Paused: s.Paused == On, Policy: p, Filter: s.filterText(),
			ExpireJobs: s.ExpireJobs == On, PausedByUndelete: s.PausedByUndelete,
		},
	}
}

func settingsOf(s entry.QueueSettings) Settings {
	p := s.Options.Policy
	out := Settings{
		Lease: millis(s.LeaseMillis), MaxAttempts: uint32(s.MaxAttempts), MaxUnfinished: s.MaxUnfinished,
		JobTimeout: millis(s.Options.TimeoutMillis), Ordered: switchOf(s.Options.Ordered), Paused: switchOf(s.Options.Paused),
		RetryDelay: millis(p.RetryMillis), MaxRetryDelay: millis(p.MaxRetryMillis), RateLimit: p.Rate, OutageGrace: millis(p.OutageMillis),
		Filter: s.Options.Filter, ExpireJobs: switchOf(s.Options.ExpireJobs), PausedByUndelete: s.Options.PausedByUndelete,
	}
	if p.OutageMillis == entry.NoOutageGrace {
		out.OutageGrace = None
	}
	return out
}

func millis(n uint32) time.Duration { return time.Duration(n) * time.Millisecond }
