package clientconfig

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxFileBytes is far above the size of a trust store with all public CAs.
const maxFileBytes = 8 << 20

// readFile reads a file or a pipe. Its errors do not contain the path.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, withoutPath(err)
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return nil, withoutPath(err)
	}
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("the file is larger than %d MiB", maxFileBytes>>20)
	}
	return data, nil
}

func withoutPath(err error) error {
	if pathError, ok := errors.AsType[*fs.PathError](err); ok {
		return pathError.Err
	}
	return err
}

// readNamedFile reads a file that a setting names.
func readNamedFile(path string) ([]byte, error) {
	data, err := readFile(path)
	if err == nil {
		return data, nil
	}
	if mayHoldSecret(path) {
		return nil, errors.New("the value is not the path of a file that can be read: check that it is not the file's content, and that the line does not end with a backslash")
	}
	if strings.ContainsFunc(path, unicode.IsControl) {
		return nil, fmt.Errorf("cannot read %q: %w: in a Java file, write each backslash of a path twice", path, err)
	}
	return nil, fmt.Errorf("cannot read %s: %w", path, err)
}

// mayHoldSecret reports whether a supposed path looks like a key, or includes another setting.
func mayHoldSecret(path string) bool {
	const shortestKey = 64 // An Ed25519 key has this many characters in base64.
	if len(path) >= shortestKey && !strings.Contains(path, ".") {
		return true
	}
	if strings.Contains(path, "=") || strings.Contains(path, "-----") {
		return true
	}
	return strings.Contains(strings.ToLower(path), ".password")
}

// decodeText returns the text of a file in UTF-8, UTF-16 or Latin-1, with "\n" at the ends of lines.
func decodeText(data []byte) string {
	var text string
	switch order := utf16Order(data); {
	case order != nil:
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		text = string(utf16.Decode(units))
	case utf8.Valid(data):
		text = string(data)
	default:
		var latin1 strings.Builder
		for _, b := range bytes.TrimPrefix(data, []byte("\ufeff")) {
			latin1.WriteRune(rune(b))
		}
		text = latin1.String()
	}
	// Files that were joined can have a byte order mark on any line.
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(text)
}

// utf16Order returns the byte order of UTF-16 text, or nil. Without a byte order mark, it relies on
// the first character being ASCII.
func utf16Order(data []byte) binary.ByteOrder {
	switch {
	case len(data) < 2:
		return nil
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}), data[1] == 0:
		return binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}), data[0] == 0:
		return binary.BigEndian
	}
	return nil
}
