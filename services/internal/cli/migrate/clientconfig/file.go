package clientconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"unicode"

	"github.com/varve-io/varve/sdk/textfile"
)

// readFile reads a file or a pipe. Its errors do not contain the path.
func readFile(path string) ([]byte, error) {
	data, err := textfile.Read(path)
	return data, withoutPath(err)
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

// normalizeLines returns a text with "\n" at the ends of lines.
func normalizeLines(text []byte) string {
	// Files that were joined can have a byte order mark on any line.
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(string(text))
}
