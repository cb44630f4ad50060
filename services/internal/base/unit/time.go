package unit

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// TimeForms lists the forms of [ParseTime] for help texts and errors.
const TimeForms = `2026-12-25, "2026-12-25 10:00", 2026-12-25T10:00:00+0100, "1h ago" or @1798222000`

var (
	// calendarSyntax matches a date, a time of day and a zone, in upper case. The name that some
	// programs print after a numeric zone is ignored.
	calendarSyntax = regexp.MustCompile(`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T|\s+)(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?)?\s*(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?(?:\s+[A-Z]+)?)?$`)
	unixSyntax     = regexp.MustCompile(`^@(\d+)(?:\.(\d+))?$`)
)

// errNotTime marks text that resembles none of the forms of a time.
var errNotTime = errors.New("not a time")

// maxUnixDigits bounds seconds since 1970. A longer number is milliseconds given by mistake.
const maxUnixDigits = 11

// ParseTime parses a point in time:
//
//   - a date, optionally with a time of day and a zone: "2026-12-25", "2026-12-25 10:00",
//     "2026-12-25T10:00:00.5Z", "2026-12-25 10:00 +0100";
//   - a duration before now: "1h ago", "2 days ago", "-1h";
//   - seconds since 1970: "@1798222000";
//   - "now".
//
// A time without a zone is in the location of now. It is refused if a change of daylight saving
// time skips or repeats it.
func ParseTime(text string, now time.Time) (time.Time, error) {
	s := strings.TrimSpace(text)
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return t, nil
	}
	upper := strings.ToUpper(s)
	if upper == "NOW" {
		return now, nil
	}
	if length := len(s) - len("ago"); length > 0 && strings.EqualFold(s[length:], "ago") {
		return before(now, strings.TrimSpace(s[:length]))
	}
	if d, err := ParseDuration(s); err == nil && d < 0 {
		return now.Add(d), nil
	}
	if parts := unixSyntax.FindStringSubmatch(s); parts != nil {
		if len(parts[1]) > maxUnixDigits {
			return time.Time{}, fmt.Errorf("%q is too far in the future: @ takes seconds since 1970, not milliseconds", text)
		}
		seconds, _ := strconv.ParseInt(parts[1], 10, 64)
		nanoseconds, _ := strconv.ParseInt((parts[2] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanoseconds).In(now.Location()), nil
	}
	if parts := calendarSyntax.FindStringSubmatch(upper); parts != nil {
		return calendarTime(text, parts, now.Location())
	}
	if _, err := ParseDuration(s); err == nil && s != "0" {
		return time.Time{}, fmt.Errorf("%q is a duration, not a time: write %q", text, s+" ago")
	}
	return time.Time{}, fmt.Errorf("%q is %w such as %s", text, errNotTime, TimeForms)
}

func before(now time.Time, duration string) (time.Time, error) {
	d, err := ParseDuration(duration)
	if err != nil {
		return time.Time{}, err
	}
	if d < 0 {
		return time.Time{}, fmt.Errorf("%q is negative: write a time in the past as in \"1h ago\"", duration)
	}
	return now.Add(-d), nil
}

// calendarTime converts the submatches of calendarSyntax.
func calendarTime(text string, parts []string, local *time.Location) (time.Time, error) {
	clock, seconds, zoneHours, zoneMinutes := parts[4], parts[5], parts[6], parts[7]
	utc := strings.HasSuffix(parts[0], "Z") || strings.HasSuffix(parts[0], "UTC") || strings.HasSuffix(parts[0], "GMT")
	t, err := time.Parse("2006-1-2 15:04:05 -0700", fmt.Sprintf("%s-%s-%s %s%s %s%s", parts[1], parts[2], parts[3],
		cmp.Or(clock, "0:00"), cmp.Or(seconds, ":00"), cmp.Or(zoneHours, "+00"), cmp.Or(zoneMinutes, "00")))
	switch {
	case err != nil || clock == "" && strings.HasPrefix(zoneHours, "-") && !strings.Contains(parts[0], " "):
		return time.Time{}, fmt.Errorf("%q is not a valid date and time: write year-month-day, as in \"2026-12-25 10:00\"", text)
	case utc || zoneHours != "":
		return t, nil
	case clock == "":
		return startOfDay(t.Year(), t.Month(), t.Day(), local), nil
	}
	switch matches := localTimes(t, local); len(matches) {
	case 1:
		return matches[0], nil
	case 0:
		return time.Time{}, fmt.Errorf("%q does not exist in the local time zone, because the clocks go forward then: add a zone, as in +0100", text)
	default:
		return time.Time{}, fmt.Errorf("%q occurs twice in the local time zone, because the clocks go back then: add %s or %s",
			text, matches[0].Format("-0700"), matches[1].Format("-0700"))
	}
}

// localTimes returns the instants at which clocks in local show what wall shows in UTC.
func localTimes(wall time.Time, local *time.Location) []time.Time {
	var matches []time.Time
	for _, near := range []time.Duration{-day, day} {
		_, offset := wall.Add(near).In(local).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(local)
		if _, actual := t.Zone(); actual == offset && !slices.ContainsFunc(matches, t.Equal) {
			matches = append(matches, t)
		}
	}
	return matches
}

// startOfDay returns the first instant of a day, also where the clocks skip midnight.
func startOfDay(year int, month time.Month, date int, local *time.Location) time.Time {
	midnight := time.Date(year, month, date, 0, 0, 0, 0, time.UTC)
	if matches := localTimes(midnight, local); len(matches) > 0 {
		return matches[0]
	}
	_, offset := midnight.Add(-day).In(local).Zone()
	return midnight.Add(-time.Duration(offset) * time.Second).In(local)
}
