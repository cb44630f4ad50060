package queue

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// The limits of a filter.
const maxFilterBytes, maxConditions = 1024, 16

// Filter selects records by their headers. All of its conditions must hold, so an empty one selects every record.
type Filter []condition

type condition struct {
	name    string
	values  []string // Without values, the header only has to be present.
	negated bool
}

// ParseFilter reads conditions that are separated by commas: NAME=VALUE, NAME!=VALUE, NAME and !NAME. A value may be
// several, separated by "|". The syntax is strict, because a filter that is misread skips jobs for good.
func ParseFilter(text string) (Filter, error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > maxFilterBytes || strings.Count(text, ",") >= maxConditions {
		return nil, meta.Invalidf("the filter is too long: use at most %d conditions and %d bytes", maxConditions, maxFilterBytes)
	}
	var filter Filter
	for part := range strings.SplitSeq(text, ",") {
		c, err := parseCondition(strings.TrimSpace(part))
		if err != nil {
			return nil, meta.Invalidf("the filter's condition %q is not valid: %v; write NAME=VALUE, NAME=A|B, NAME!=VALUE, NAME or !NAME", part, err)
		}
		if slices.ContainsFunc(filter, func(other condition) bool { return other.name == c.name && !other.negated && !c.negated }) {
			return nil, meta.Invalidf("the filter requires the header %q twice: for either of two values, write NAME=A|B", c.name)
		}
		if slices.ContainsFunc(filter, func(other condition) bool { return c.excludes(&other) || other.excludes(&c) }) {
			return nil, meta.Invalidf("the filter's conditions on the header %q contradict each other, so it would skip all records", c.name)
		}
		filter = append(filter, c)
	}
	return filter, nil
}

func parseCondition(text string) (c condition, err error) {
	name, values, compares := strings.Cut(text, "=")
	if compares {
		name, c.negated = strings.CutSuffix(name, "!")
	} else {
		name, c.negated = strings.CutPrefix(name, "!")
	}
	if c.name, err = parseWord(name, "name"); err != nil {
		return c, err
	}
	if !compares {
		return c, nil
	}
	for text := range strings.SplitSeq(values, "|") {
		value, err := parseWord(text, "value")
		if err != nil {
			return c, err
		}
		c.values = append(c.values, value)
	}
	return c, nil
}

func parseWord(text, what string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return "", errors.New("a " + what + " is missing")
	}
	for _, r := range text {
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:/@+%", r) {
			return "", fmt.Errorf("a %s has the character %q, which is no operator here and is written %s if it is meant literally", what, r, percentEncoded(r))
		}
	}
	word, err := url.PathUnescape(text)
	if err != nil {
		return "", errors.New("a % must be followed by two hexadecimal digits, and is itself written %25")
	}
	return word, nil
}

func percentEncoded(r rune) (text string) {
	for _, b := range []byte(string(r)) {
		text += fmt.Sprintf("%%%02X", b)
	}
	return text
}

// excludes reports whether the condition forbids all that another one requires.
func (c *condition) excludes(other *condition) bool {
	if c.name != other.name || !c.negated || other.negated {
		return false
	}
	return c.values == nil || other.values != nil && !slices.ContainsFunc(other.values, func(v string) bool { return !slices.Contains(c.values, v) })
}

// holds reports whether the condition is true of some headers. If several have its name, any of them counts.
func (c *condition) holds(headers []batch.Header) bool {
	for _, h := range headers {
		if h.Key == c.name && c.accepts(h.Value) {
			return !c.negated
		}
	}
	return c.negated
}

func (c *condition) accepts(value []byte) bool {
	return c.values == nil || slices.ContainsFunc(c.values, func(v string) bool { return v == string(value) })
}

// Matches reports whether a record with these headers is selected.
func (f Filter) Matches(headers []batch.Header) bool {
	return !slices.ContainsFunc(f, func(c condition) bool { return !c.holds(headers) })
}

// Names returns the names of the headers that the filter looks at.
func (f Filter) Names() (names []string) {
	for _, c := range f {
		names = append(names, c.name)
	}
	return names
}
