package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// The functions in this file walk JSON that package json has validated. Unlike that package,
// they keep the order, the duplicates and the exact bytes of fields.

// checkObject returns an error unless text is exactly one JSON object in UTF-8.
func checkObject(text []byte) error {
	switch {
	case !utf8.Valid(text):
		return errors.New("the text is not UTF-8: convert the input first, for example with iconv")
	case !json.Valid(text):
		err := json.Unmarshal(text, new(json.RawMessage))
		return fmt.Errorf("invalid JSON: %w (each line must hold one whole object; \"jq -c\" prints them that way)", err)
	case text[0] == '[':
		return errors.New(`found an array where an object is expected: "jq -c '.[]'" prints its elements one on each line`)
	case text[0] != '{':
		return fmt.Errorf("found %.40s where an object is expected", text)
	}
	return nil
}

// valueEnd returns the length and the nesting depth of the JSON value at the start of text.
func valueEnd(text []byte) (end, deepest int) {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			for i++; text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
			deepest = max(deepest, depth)
		case '}', ']':
			if depth--; depth < 0 {
				return i, deepest
			}
		case ',', ':', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return i, deepest
			}
		}
	}
	return len(text), deepest
}

// elements yields the elements of an array, or the names and values of an object in turn.
func elements(container []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := container[1 : len(container)-1]; ; {
			if rest = bytes.TrimLeft(rest, ",: \t\r\n"); len(rest) == 0 {
				return
			}
			end, _ := valueEnd(rest)
			if !yield(rest[:end:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// members yields the names and values of an object.
func members(object []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var name []byte
		for element := range elements(object) {
			if name == nil {
				name = unquote(element)
			} else if !yield(string(name), element) {
				return
			} else {
				name = nil
			}
		}
	}
}

// unquote returns the text of a JSON string. The result is never nil.
func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // It is a valid string.
	return []byte(text)
}

// fieldBytes returns the bytes that a JSON value stands for: the text of a string, nil for
// null, and the JSON as it was written for anything else.
func fieldBytes(value []byte) ([]byte, error) {
	switch value[0] {
	case 'n':
		return nil, nil
	case '"':
		if hasLoneSurrogate(value) {
			return nil, errors.New("the string has an unpaired UTF-16 surrogate, which UTF-8 cannot represent")
		}
		return unquote(value), nil
	}
	return value, nil
}

// hasLoneSurrogate reports whether a JSON string has a \u escape that package json would
// silently replace with U+FFFD.
func hasLoneSurrogate(quoted []byte) bool {
	escaped := func(at int) rune {
		if !bytes.HasPrefix(quoted[at:], []byte(`\u`)) {
			return 0
		}
		n, _ := strconv.ParseUint(string(quoted[at+2:at+6]), 16, 16)
		return rune(n)
	}
	for i := 0; i < len(quoted); i++ {
		if quoted[i] != '\\' {
			continue
		}
		if r := escaped(i); utf16.IsSurrogate(r) {
			if i += 6; utf16.DecodeRune(r, escaped(i)) == utf8.RuneError {
				return true
			}
		}
		i++
	}
	return false
}

// appendQuoted appends UTF-8 text as a JSON string. It escapes every control character, so
// that the result is safe on a terminal.
func appendQuoted(b, text []byte) []byte {
	b = append(b, '"')
	start := 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c != '"' && c != '\\' && !isControl(text, i) {
			continue
		}
		b = append(b, text[start:i]...)
		switch c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, `\n`...)
		case '\r':
			b = append(b, `\r`...)
		case '\t':
			b = append(b, `\t`...)
		case 0xc2:
			i++
			b = fmt.Appendf(b, `\u%04x`, text[i])
		default:
			b = fmt.Appendf(b, `\u%04x`, c)
		}
		start = i + 1
	}
	return append(append(b, text[start:]...), '"')
}

// isControl reports whether a control character begins at text[i], in valid UTF-8.
func isControl(text []byte, i int) bool {
	c := text[i]
	return c < 0x20 || c == 0x7f || c == 0xc2 && text[i+1] < 0xa0
}
