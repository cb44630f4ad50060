package api

import (
	"errors"
	"regexp"
	"regexp/syntax"
)

// CompilePattern compiles a client's regular expression, which must match a whole name, unless its repetitions make it too large.
func CompilePattern(pattern string) (*regexp.Regexp, error) {
	const maxSize = 20_000
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if expandedSize(parsed) > maxSize {
		return nil, errors.New("it has too many repetitions")
	}
	return regexp.Compile("^(?:" + pattern + ")$")
}

func expandedSize(r *syntax.Regexp) int {
	size := 1 + len(r.Rune)
	for _, sub := range r.Sub {
		size += expandedSize(sub)
	}
	return size * max(1, r.Min, r.Max)
}
