package record

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
)

// byteOrderMark is the UTF-8 byte order mark, which Windows programs put at the start of a file.
const byteOrderMark = "\xef\xbb\xbf"

// readSize is how many bytes a splitter asks for at first. Its buffer grows for longer lines.
const readSize = 256 << 10

// ErrTooLong is the cause of a [LineError] for a line that is too long for any stream.
var ErrTooLong = errors.New("too long")

// splitter cuts its input at a delimiter.
type splitter struct {
	in        io.Reader
	delimiter []byte
	max       int               // length of the longest line
	inspect   func(head []byte) // if not nil, is called once with the first bytes of the input

	buf        []byte
	start, end int   // buf[start:end] has been read but not returned
	searched   int   // no delimiter begins in the first so many of these bytes
	discarding bool  // the rest of a line that was too long is being dropped
	err        error // ends the input once the buffer is empty

	unterminated bool // the last line of the input has no delimiter
}

// next returns the next line without its delimiter, [ErrTooLong], or the error that ended
// the input. The line is valid until the next call.
func (s *splitter) next() ([]byte, error) {
	for {
		rest := s.buf[s.start:s.end]
		length, skip := bytes.Index(rest[s.searched:], s.delimiter), len(s.delimiter)
		switch {
		case length >= 0:
			length += s.searched
		case s.err == nil:
			if s.fill() {
				return nil, ErrTooLong
			}
			continue
		case len(rest) == 0 || s.err != io.EOF:
			return nil, s.err
		default:
			length, skip, s.unterminated = len(rest), 0, true
		}
		s.start, s.searched = s.start+length+skip, 0
		switch {
		case s.discarding:
			s.discarding = false
		case length > s.max:
			return nil, ErrTooLong
		default:
			return rest[:length:length], nil
		}
	}
}

// fill reads more input after a search that found no delimiter. It reports true instead if the
// current line has just turned out to be too long.
func (s *splitter) fill() (tooLong bool) {
	s.searched = max(0, s.end-s.start-len(s.delimiter)+1)
	if tooLong = s.searched > s.max && !s.discarding; tooLong {
		s.discarding = true
		return true
	}
	if s.discarding {
		s.start, s.searched = s.start+s.searched, 0
	}
	if s.start > 0 {
		s.start, s.end = 0, copy(s.buf, s.buf[s.start:s.end])
	}
	if s.end == len(s.buf) {
		s.buf = slices.Grow(s.buf, max(readSize, min(s.end, s.max-s.end)))
		s.buf = s.buf[:cap(s.buf)]
	}
	var n int
	n, s.err = s.in.Read(s.buf[s.end:])
	if n > 0 && s.inspect != nil {
		s.inspect(s.buf[:n])
		s.inspect = nil
	}
	s.end += n
	return false
}

// Unescape replaces \n, \r, \t, \0, \\ and \xHH in a delimiter or separator, because shells
// make it hard to type these bytes. Any other backslash stands for itself.
func Unescape(text string) []byte {
	simple := map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '0': 0, '\\': '\\'}
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '\\' && i+1 < len(text) {
			if b, ok := simple[text[i+1]]; ok {
				c, i = b, i+1
			} else if text[i+1] == 'x' && i+3 < len(text) {
				if n, err := strconv.ParseUint(text[i+2:i+4], 16, 8); err == nil {
					c, i = byte(n), i+3
				}
			}
		}
		out = append(out, c)
	}
	return out
}
