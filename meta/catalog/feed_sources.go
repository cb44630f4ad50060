package catalog

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

// FeedPatterns select the sources of a feed. Each is a name without the namespace, in which a "*" matches any characters.
// They are stored as one string, separated by commas.
type FeedPatterns []string

// Validate returns a [meta.ErrInvalid] unless a feed can have these patterns. A valid pattern has none of the
// separators of the stored lists.
func (p FeedPatterns) Validate() error {
	if len(p) == 0 || len(p) > maxFeedPatterns {
		return meta.Invalidf("a feed needs 1 to %d patterns, such as \"chat/*\", and this one has %d", maxFeedPatterns, len(p))
	}
	for _, pattern := range p {
		example := meta.StreamName{Namespace: "any", Name: strings.ReplaceAll(pattern, "*", "x")}
		if example.Validate() != nil {
			return meta.Invalidf("feed pattern %q can match no stream: use a name without its namespace, with * for any characters, as in \"chat/*\"", clip(pattern))
		}
	}
	return nil
}

// Match reports whether a pattern matches a name without its namespace.
func (p FeedPatterns) Match(name string) bool {
	for _, pattern := range p {
		if matchStars(pattern, name) {
			return true
		}
	}
	return false
}

func matchStars(pattern, name string) bool {
	literal, pattern, more := strings.Cut(pattern, "*")
	name, ok := strings.CutPrefix(name, literal)
	for ok && more {
		if literal, pattern, more = strings.Cut(pattern, "*"); !more {
			return strings.HasSuffix(name, literal)
		}
		_, name, ok = strings.Cut(name, literal)
	}
	return ok && name == ""
}

// String returns the stored form.
func (p FeedPatterns) String() string { return strings.Join(p, ",") }

// MarshalText implements [encoding.TextMarshaler].
func (p FeedPatterns) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (p *FeedPatterns) UnmarshalText(text []byte) error {
	*p = strings.Split(string(text), ",")
	return nil
}

// PatternPeriod is the patterns that a feed had until a time.
type PatternPeriod struct {
	Until    meta.Micros
	Patterns FeedPatterns
}

// String returns the stored form, which is the time, a space and the patterns.
func (p PatternPeriod) String() string { return formatMicros(p.Until) + " " + p.Patterns.String() }

func parsePatternPeriod(text string) (PatternPeriod, error) {
	number, patterns, _ := strings.Cut(text, " ")
	until, err := parseMicros(number)
	return PatternPeriod{until, strings.Split(patterns, ",")}, err
}

func (p PatternPeriod) equal(o PatternPeriod) bool {
	return p.Until == o.Until && slices.Equal(p.Patterns, o.Patterns)
}

// EarlierPatterns has the patterns that a feed had before, newest first. They are stored as one string, in which
// each period ends with a semicolon.
type EarlierPatterns []PatternPeriod

// String returns the stored form.
func (e EarlierPatterns) String() string {
	return joinList(e, "", func(p PatternPeriod) string { return p.String() + ";" })
}

// MarshalText implements [encoding.TextMarshaler].
func (e EarlierPatterns) MarshalText() ([]byte, error) { return []byte(e.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (e *EarlierPatterns) UnmarshalText(text []byte) (err error) {
	*e, err = splitList(strings.TrimSuffix(string(text), ";"), ";", parsePatternPeriod)
	return err
}

// FeedOrigins has the other namespaces that an undeleted feed has been in. They are stored as one string, separated by spaces.
type FeedOrigins []string

// String returns the stored form.
func (o FeedOrigins) String() string { return strings.Join(o, " ") }

// MarshalText implements [encoding.TextMarshaler].
func (o FeedOrigins) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (o *FeedOrigins) UnmarshalText(text []byte) error {
	*o = strings.Fields(string(text))
	return nil
}
