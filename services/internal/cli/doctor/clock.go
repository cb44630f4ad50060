package doctor

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	// warnSkew is the difference between two clocks that shows that one is not synchronized.
	warnSkew = 5 * time.Second
	// failSkew is the difference at which brokers distrust a clock and suspend expiry by age.
	failSkew = 2 * time.Minute
	// earliestYear is a year before which this program did not exist.
	earliestYear = 2025

	clockAdvice = "Synchronize the clocks with NTP, for example with chrony or systemd-timesyncd."
)

// noteClock records the smallest difference that explains another clock's reading, which was taken
// after began and rounded down to a second.
func (e *examination) noteClock(source string, began, theirs time.Time) {
	ahead := max(began.Sub(theirs.Add(time.Second)), 0) + min(e.Now().Sub(theirs), 0)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clocks[source] = ahead
}

// checkClock compares this machine's clock with those that the other checks have read, and with
// the time of the data directory. The other checks must have ended.
func (e *examination) checkClock() {
	const check = "clock"
	now, before := e.Now(), len(e.findings)
	shown := now.Format(time.RFC3339)
	if now.Year() < earliestYear {
		e.add(check, Failed, clockAdvice, "the clock shows %s, which is in the past", shown)
	} else if written := e.lastWritten(); written.Sub(now) > failSkew {
		e.add(check, Warning, clockAdvice+` If the clock is right, run "varve clock confirm".`, "the clock shows %s, but the data directory was written at %s", shown, written.Format(time.RFC3339))
	}
	sources := slices.Sorted(maps.Keys(e.clocks))
	for _, source := range sources {
		ahead, direction := e.clocks[source], "ahead of"
		if ahead < 0 {
			direction = "behind"
		}
		status := Warning
		if ahead.Abs() > failSkew {
			status = Failed
		}
		if ahead.Abs() > warnSkew {
			e.add(check, status, clockAdvice, "this machine's clock is %s %s that of %s", unit.RoundDuration(ahead.Abs()), direction, source)
		}
	}
	switch {
	case len(e.findings) > before:
	case len(sources) == 0:
		e.ok(check, "the clock shows %s; there is no server or object store to compare it with", shown)
	default:
		e.ok(check, "the clock agrees with %s", strings.Join(sources, ", "))
	}
}
