package unit

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// A day is always 24 hours, also when daylight saving time begins or ends.
const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durationTerm matches one number and its unit at the start of a duration.
var durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)\s*(\pL*)\s*`)

// ParseDuration parses everything that [time.ParseDuration] does, and also days and weeks
// ("7d", "1w", "1d12h"), units in upper case, and units written as words ("2 days").
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(rest, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	total := new(big.Rat)
	for first := true; first || rest != ""; first = false {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil {
			return 0, fmt.Errorf("%q is not a duration such as 500ms, 30s, 15m, 12h, 7d or 1w", text)
		}
		rest = rest[len(term[0]):]
		if term[2] == "" && strings.HasPrefix(rest, ",") {
			return 0, fmt.Errorf("%q is not a duration: write fractions with a point, as in 1.5h", text)
		}
		length, advice := durationUnit(term[2])
		if length == 0 {
			return 0, fmt.Errorf("%q is not a duration: %s", text, advice)
		}
		total.Add(total, scale(term[1], int64(length)))
	}
	n, ok := truncate(total)
	if !ok {
		return 0, fmt.Errorf("the duration %q is too long: the maximum is %dd", text, math.MaxInt64/day)
	}
	if negative {
		n = -n
	}
	return time.Duration(n), nil
}

// durationUnit returns the length of a unit, or zero and advice on what to write instead.
func durationUnit(name string) (length time.Duration, advice string) {
	if name == "M" {
		return 0, "M could mean minutes or months; write m for minutes, or 30d for a month"
	}
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond, ""
	case "us", "µs", "μs":
		return time.Microsecond, ""
	case "ms":
		return time.Millisecond, ""
	case "s", "sec", "secs", "second", "seconds":
		return time.Second, ""
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute, ""
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour, ""
	case "d", "day", "days":
		return day, ""
	case "w", "week", "weeks":
		return week, ""
	case "mo", "month", "months", "y", "yr", "year", "years":
		return 0, "months and years vary in length; write days, as in 30d or 365d"
	default:
		return 0, "each number needs one of the units ms, s, m, h, d or w, as in 30s or 1d12h"
	}
}

// Duration prints d exactly and without parts that are zero: "7d", "1d12h", "1m30s", "250ms".
func Duration(d time.Duration) string {
	if d > -time.Minute && d < time.Minute {
		return d.String()
	}
	var text strings.Builder
	if d < 0 {
		text.WriteByte('-')
	}
	for _, part := range []struct {
		name   string
		length time.Duration
	}{{"d", day}, {"h", time.Hour}, {"m", time.Minute}} {
		if n := d / part.length; n != 0 {
			fmt.Fprintf(&text, "%d%s", max(n, -n), part.name)
		}
		d %= part.length
	}
	if d != 0 {
		text.WriteString(d.Abs().String())
	}
	return text.String()
}

// RoundDuration prints a measured duration with the precision that a reader needs: "3d4h",
// "2m5s", "1.2s", "35ms".
func RoundDuration(d time.Duration) string {
	precision := time.Microsecond
	switch length := d.Abs(); {
	case length >= day:
		precision = time.Hour
	case length >= time.Hour:
		precision = time.Minute
	case length >= 10*time.Second:
		precision = time.Second
	case length >= time.Second:
		precision = 100 * time.Millisecond
	case length >= time.Millisecond:
		precision = time.Millisecond
	}
	return Duration(d.Round(precision))
}
