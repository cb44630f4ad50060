package unit

import (
	"math"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // The tests must not depend on the machine's zone files.

	"pgregory.net/rapid"
)

// refused checks that parse refuses each text with an error that contains the given advice.
func refused[T any](t *testing.T, parse func(string) (T, error), advice map[string]string) {
	t.Helper()
	for text, want := range advice {
		if got, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q = %v, %v; want an error that contains %q", text, got, err, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "168h": week, "1.5h": 90 * time.Minute, "-1s": -time.Second, "3µs": 3000, "+5m": 5 * time.Minute,
		"7d": week, "1w": week, "1d12h": 36 * time.Hour, "1w2d3h4m5s6ms": week + 2*day + 3*time.Hour + 245006*time.Millisecond,
		"1.5d": 36 * time.Hour, ".5d": 12 * time.Hour, "-1d": -day, "0d": 0, "010d": 10 * day,
		" 7D\r": week, "1d 12H": 36 * time.Hour, "2 days": 2 * day, "90 min": 90 * time.Minute,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	refused(t, ParseDuration, map[string]string{
		"": "not a duration", "d": "not a duration", "-": "not a duration", "1d-1h": "not a duration", "--1d": "not a duration",
		"30": "needs one of the units", "1d12": "needs one of the units", "1 2d": "needs one of the units", "1e3d": "needs one of the units",
		"1,5d": "with a point", "1M": "minutes or months", "1y": "365d", "106752d": "too long", "9999999999999999999999w": "too long",
	})
}

func TestDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", week: "7d", 36 * time.Hour: "1d12h", time.Hour: "1h", 90 * time.Second: "1m30s",
		250 * time.Millisecond: "250ms", -day - time.Second: "-1d1s", day + time.Millisecond: "1d1ms",
	} {
		if got := Duration(d); got != want {
			t.Errorf("Duration(%v) = %q, want %q", d, got, want)
		}
	}
	for d, want := range map[time.Duration]string{1234567891: "1.2s", 35123456: "35ms", 76*time.Hour + time.Minute: "3d4h", 125300 * time.Millisecond: "2m5s"} {
		if got := RoundDuration(d); got != want {
			t.Errorf("RoundDuration(%v) = %q, want %q", d, got, want)
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "4096": 4096, "4096.0": 4096, "12B": 12, "64KiB": 64 << 10, "1 GiB": 1 << 30, "1MB": 1e6, "1g": 1e9, "512Mi": 512 << 20,
		"1.5GiB": 3 << 29, ".5kib": 512, "1,000,000": 1e6, "1,024KiB": 1 << 20, "9223372036854775807": math.MaxInt64,
	} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	refused(t, ParseSize, map[string]string{
		"1,5GiB": "comma", "1,50 GB": "comma", "0,500GiB": "comma", ",5GiB": "comma", "1,": "comma", ",": "comma", "1,,000": "comma",
		"1.000,5MB": "comma", "1234,567KB": "comma", "1.5": "whole bytes", "1.000": "whole bytes", "0.5B": "whole bytes",
		"0.0001KB": "less than one byte", "8EiB": "too large", "": "not a size", "-1": "not a size", "1 5GiB": "not a size",
		"1.000.000": "not a size", "1GiBs": "not a size",
	})
}

func TestSize(t *testing.T) {
	for n, want := range map[int64]string{0: "0B", 1000: "1KB", 4097: "4097B", 1 << 10: "1KiB", 256 << 20: "256MiB", 3 << 29: "1.5GiB", 1e10: "10GB", 1 << 40: "1TiB", 1000 << 20: "1000MiB"} {
		if got := Size(n); got != want {
			t.Errorf("Size(%d) = %q, want %q", n, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0B", 512: "512B", 1 << 20: "1MiB", 82854982: "79MiB", -1536: "-1.5KiB"} {
		if got := RoundSize(n); got != want {
			t.Errorf("RoundSize(%d) = %q, want %q", n, got, want)
		}
	}
}

func TestPrintedValuesParseBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Int64Min(0).Draw(t, "n") >> rapid.IntRange(0, 62).Draw(t, "right") << rapid.IntRange(0, 40).Draw(t, "left") & math.MaxInt64
		if got, err := ParseSize(Size(n)); err != nil || got != n {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", Size(n), got, err, n)
		}
		for _, d := range []time.Duration{time.Duration(n), time.Duration(-n)} {
			if got, err := ParseDuration(Duration(d)); err != nil || got != d {
				t.Errorf("ParseDuration(%q) = %d, %v; want %d", Duration(d), got, err, d)
			}
		}
	})
}

func TestParseTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 25, 12, 0, 0, 0, berlin)
	parse := func(text string) (time.Time, error) { return ParseTime(text, now) }
	for text, want := range map[string]string{
		"2026-12-25T10:00:00Z": "2026-12-25T10:00:00Z", "2026-12-25t10:00:00.5z": "2026-12-25T10:00:00.5Z",
		"2026-12-25": "2026-12-24T23:00:00Z", "2026/7/1": "2026-06-30T22:00:00Z", "2026-12-25 +0200": "2026-12-24T22:00:00Z",
		"2026-12-25 10:00": "2026-12-25T09:00:00Z", "2026-12-25T10:00": "2026-12-25T09:00:00Z", "2026-12-25 9:00:01,25": "2026-12-25T08:00:01.25Z",
		"2026-12-25T10:00:00+0100": "2026-12-25T09:00:00Z", "2026-12-25 10:00 -05:30": "2026-12-25T15:30:00Z", "2026-12-25 10:00+02": "2026-12-25T08:00:00Z",
		"2026-12-25 10:00 UTC": "2026-12-25T10:00:00Z", "2026-12-25 10:00:00 +0100 CET": "2026-12-25T09:00:00Z",
		"1h ago": "2026-12-25T10:00:00Z", "2 days AGO": "2026-12-23T11:00:00Z", "-1d12h": "2026-12-23T23:00:00Z",
		"@1798222000": "2026-12-25T18:06:40Z", "@0.25": "1970-01-01T00:00:00.25Z",
		"now": "2026-12-25T11:00:00Z",
	} {
		if got, err := parse(text); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("ParseTime(%q) = %v, %v; want %s", text, got.UTC(), err, want)
		}
	}
	refused(t, parse, map[string]string{
		"": "not a time", "01/02/2026": "not a time", "2026-12-25 10:00 EST": "not a time", "1798222000": "@1798222000",
		"2026-02-30": "not a valid date", "2026-12-25 25:00": "not a valid date", "2026-12-25-10": "not a valid date",
		"1h": `"1h ago"`, "-1h ago": "negative", "1y ago": "365d", "@1798222000000": "milliseconds",
		"2026-03-29 02:30": "does not exist", "2026-10-25 02:30": "add +0200 or +0100",
	})
}

func TestParsePosition(t *testing.T) {
	now := time.Unix(1798222000, 0)
	parse := func(text string) (Position, error) { return ParsePosition(text, now) }
	for text, want := range map[string]Position{
		"earliest": {Kind: Earliest}, "start": {Kind: Earliest}, "LATEST": {Kind: Latest}, "end": {Kind: Latest}, "tail": {Kind: Latest},
		"0": {Kind: AtOffset}, "2026": {Kind: AtOffset, N: 2026}, "-10": {Kind: FromEnd, N: 10}, "-10m": {Kind: AtTime, Time: now.Add(-10 * time.Minute)},
	} {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("ParsePosition(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	refused(t, parse, map[string]string{"": "not a position", "-x": "not a position", "99999999999999999999": "too large", "2026-13-01": "not a valid date"})
}

func TestCount(t *testing.T) {
	got := strings.Join([]string{Count(0, "stream"), Count(1, "stream"), Count(2, "entry"), Count(2, "key"), Count(3, "batch"), Count(2, "address")}, ", ")
	if want := "0 streams, 1 stream, 2 entries, 2 keys, 3 batches, 2 addresses"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParsers(f *testing.F) {
	for _, seed := range []string{"1d12h", "1,024.5KiB", "2026-12-25 10:00 +0100", "1h ago", "@1.5", "-3"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ParseSize(text); err == nil && n < 0 {
			t.Errorf("ParseSize(%q) = %d, want a size that is not negative", text, n)
		}
		got, err := ParseDuration(text)
		if want, standard := time.ParseDuration(text); standard == nil && (err != nil || got != want) {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
		_, _ = ParsePosition(text, time.Unix(0, 0))
	})
}
