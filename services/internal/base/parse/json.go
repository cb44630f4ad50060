package parse

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// JSON is [Proto] for a message in the JSON encoding.
func JSON(b []byte, m protoreflect.MessageDescriptor) (cost int64, err error) {
	s := jsonScanner{rest: b}
	return s.result(s.value(nil, m, 1))
}

type jsonScanner struct {
	tally
	rest []byte
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *jsonScanner) peek() byte {
	for ; len(s.rest) > 0; s.rest = s.rest[1:] {
		if c := s.rest[0]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// skip consumes the next byte if it is c.
func (s *jsonScanner) skip(c byte) bool {
	ok := s.peek() == c
	if ok {
		s.rest = s.rest[1:]
	}
	return ok
}

// value scans one value. list is the field if the value is a whole list or map, and m is the type
// if it is a message. Both are nil for scalars and unknown fields.
func (s *jsonScanner) value(list protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor, depth int) error {
	if m != nil {
		s.message(m)
	}
	switch s.peek() {
	case '{':
		return s.members('}', list, m, depth)
	case '[':
		return s.members(']', list, nil, depth)
	case '"':
		_, err := s.text()
		return err
	}
	n := bytes.IndexAny(s.rest, ",]}")
	if n <= 0 {
		return errMalformed
	}
	s.rest = s.rest[n:]
	return nil
}

// members scans an object or an array, whose last byte is end.
func (s *jsonScanner) members(end byte, list protoreflect.FieldDescriptor, m protoreflect.MessageDescriptor, depth int) error {
	if err := checkDepth(depth); err != nil {
		return err
	}
	if s.rest = s.rest[1:]; s.skip(end) {
		return nil
	}
	for count := 1; ; count++ {
		var f protoreflect.FieldDescriptor
		var err error
		if end == '}' {
			f, err = s.name(m)
		}
		switch {
		case err != nil:
		case list != nil:
			err = s.element(list, count, depth+1)
		case f == nil:
			err = s.value(nil, nil, depth+1)
		case f.Cardinality() == protoreflect.Repeated:
			err = s.value(f, nil, depth+1)
		default:
			err = s.value(nil, f.Message(), depth+1)
		}
		if err != nil || s.skip(end) {
			return err
		}
		if !s.skip(',') {
			return errMalformed
		}
	}
}

// element scans the count-th element of a list or a map.
func (s *jsonScanner) element(list protoreflect.FieldDescriptor, count, depth int) error {
	if err := s.elements(list, 1, count); err != nil {
		return err
	}
	if ahead := (jsonScanner{rest: s.rest}); ahead.skip('{') && ahead.skip('}') {
		if err := s.emptyElement(); err != nil {
			return err
		}
	}
	if list.IsMap() {
		list = list.MapValue()
	}
	return s.value(nil, list.Message(), depth)
}

// name scans a member's name and its colon. It returns the field of m with that name, or nil.
func (s *jsonScanner) name(m protoreflect.MessageDescriptor) (protoreflect.FieldDescriptor, error) {
	quoted, err := s.text()
	if err != nil || !s.skip(':') {
		return nil, errMalformed
	}
	const longestName = 1 << 10 // Even if every letter is escaped.
	if m == nil || len(quoted) > longestName {
		return nil, nil
	}
	name := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(name, '\\') >= 0 {
		var unescaped string
		if json.Unmarshal(quoted, &unescaped) != nil {
			return nil, errMalformed
		}
		name = []byte(unescaped)
	}
	fields := m.Fields()
	for i := range fields.Len() { // A lookup by name would allocate the string.
		if f := fields.Get(i); f.JSONName() == string(name) || f.TextName() == string(name) {
			return f, nil
		}
	}
	return nil, nil
}

// text scans a string and returns it with its quotes.
func (s *jsonScanner) text() ([]byte, error) {
	if s.peek() != '"' {
		return nil, errMalformed
	}
	for at := 1; ; {
		n := bytes.IndexByte(s.rest[at:], '"')
		if n < 0 {
			return nil, errMalformed
		}
		before := s.rest[at : at+n]
		at += n + 1
		if backslashes := len(before) - len(bytes.TrimRight(before, `\`)); backslashes%2 == 0 {
			quoted := s.rest[:at]
			s.rest = s.rest[at:]
			return quoted, nil
		}
	}
}
