package api

import (
	"strconv"
	"strings"
)

const (
	// maxQuoted is the longest quoted text that an error keeps whole, and keptBytes what is left
	// of a longer one. An error can then quote the same input three times within maxQuoted.
	maxQuoted, keptBytes = 200, 64
	// maxWord is longer than any object key. maxMessage is for errors that list many replicas.
	maxWord, maxMessage = 1 << 10, 8 << 10
)

// Clip makes the text of an error fit for a client: valid UTF-8 that quotes at most 200 bytes of
// the input. It recognizes input by the quotes of the verb %q, or by its length.
func Clip(text string) string {
	if len(text) <= maxQuoted {
		return strings.ToValidUTF8(text, "\uFFFD")
	}
	var out strings.Builder
	for len(text) > 0 && out.Len() < maxMessage {
		n, limit, end := 1+strings.IndexAny(text[1:], ` "`), maxWord, "..."
		if n == 0 {
			n = len(text)
		}
		if text[0] == '"' {
			if quoted, err := strconv.QuotedPrefix(text); err == nil {
				n, limit, end = len(quoted), maxQuoted+len(`""`), `..."`
			}
		}
		if n > limit {
			out.WriteString(strings.TrimRight(strings.ToValidUTF8(text[:keptBytes], ""), `\`) + end)
		} else {
			out.WriteString(text[:n])
		}
		text = text[n:]
	}
	if len(text) > 0 {
		out.WriteString("...")
	}
	return strings.ToValidUTF8(out.String(), "\uFFFD")
}
