package record

import (
	"bytes"
	"fmt"
)

// sniff returns a warning if the first bytes of the input suggest that it is not plain UTF-8
// text, and "" otherwise. With ownDelimiter, NUL and CR bytes may be separators.
func sniff(head []byte, ownDelimiter bool) string {
	const (
		packed  = "the input looks like %s data, not text: decompress it first, for example with %q"
		encoded = `the input looks like %s text: convert it first, for example with "iconv -f %[1]s -t UTF-8"`
	)
	for _, kind := range []struct{ magic, name, tool string }{
		{"\x1f\x8b", "gzip", "gzip -dc"},
		{"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"},
		{"\xfd7zXZ\x00", "xz", "xz -dc"},
		{"BZh91AY&SY", "bzip2", "bzip2 -dc"},
		{"\x04\x22\x4d\x18", "lz4", "lz4 -dc"},
		{"PK\x03\x04", "zip", "unzip -p"},
	} {
		if bytes.HasPrefix(head, []byte(kind.magic)) {
			return fmt.Sprintf(packed, kind.name, kind.tool)
		}
	}
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(head, []byte("\x00\x00\xfe\xff")):
		return fmt.Sprintf(encoded, "UTF-32")
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return fmt.Sprintf(encoded, "UTF-16")
	case ownDelimiter:
		return ""
	case alternatesWithNUL(head, 1):
		return fmt.Sprintf(encoded, "UTF-16LE")
	case alternatesWithNUL(head, 0):
		return fmt.Sprintf(encoded, "UTF-16BE")
	case bytes.IndexByte(head, '\n') < 0 && bytes.IndexByte(head[:len(head)-1], '\r') >= 0:
		return `the input seems to end its lines with a carriage return (CR) alone: to split it there, use --delimiter '\r'`
	}
	return ""
}

// alternatesWithNUL reports whether most bytes at odd (1) or even (0) positions are NUL and
// none of the others is, as in UTF-16 text in a Latin script.
func alternatesWithNUL(head []byte, parity int) bool {
	pairs, zeros := min(len(head), 128)/2, 0
	for i := range pairs {
		if head[2*i+1-parity] == 0 {
			return false
		}
		if head[2*i+parity] == 0 {
			zeros++
		}
	}
	return pairs >= 2 && zeros*4 >= pairs*3
}
