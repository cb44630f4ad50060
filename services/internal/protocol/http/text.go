package http

import (
	"bytes"
	"context"
	"slices"
	"unicode/utf8"

	"github.com/varve-io/varve/services/internal/api"
)

// lookBack is how many records are searched for the beginning of a character.
const lookBack = 8

// wholeCharacters returns the text of a chunk for an SSE event, which clients decode by itself. A character
// that spans records belongs to the event that has its last byte, so a reader can resume at any offset.
func (s *Server) wholeCharacters(ctx context.Context, by api.Caller, src source, c *chunk) ([]byte, error) {
	text := c.data
	if len(text) > 0 && (!utf8.RuneStart(text[0]) || text[0] == '\n') {
		before, err := s.textBefore(ctx, by, src, c)
		if err != nil {
			return nil, err
		}
		if text[0] == '\n' && bytes.HasSuffix(before, []byte("\r")) {
			text = text[1:] // The carriage return was sent as the line break.
		}
		text = slices.Concat(incomplete(before), text)
	}
	if c.closed {
		return text, nil
	}
	return text[:len(text)-len(incomplete(text))], nil
}

// incomplete returns the bytes at the end of a text that only begin a character.
func incomplete(text []byte) []byte {
	for i := max(0, len(text)-utf8.UTFMax+1); i < len(text); i++ {
		if !utf8.FullRune(text[i:]) {
			return text[i:]
		}
	}
	return nil
}

// textBefore returns the text that precedes a chunk, back to the first byte of a character at least. It is
// shorter if the records are gone, or the namespace is over its rate.
func (s *Server) textBefore(ctx context.Context, by api.Caller, src source, c *chunk) (text []byte, _ error) {
	at := c.next
	for at.offset = c.from; at.offset > 0 && c.from-at.offset < lookBack && !slices.ContainsFunc(text, utf8.RuneStart); {
		at.offset--
		r := src.requestAt(at)
		r.MaxRecords = new(uint64(1))
		page, err := s.api.Records.Read(ctx, by, r)
		if err != nil && api.Classify(err).Class.IsOutage() {
			return nil, err
		}
		if err != nil || len(page.Records) == 0 || page.Records[0].Offset != int64(at.offset) {
			break
		}
		value := page.Records[0].Value
		text = slices.Concat(value[max(0, len(value)-utf8.UTFMax):], text)
	}
	return text, nil
}
