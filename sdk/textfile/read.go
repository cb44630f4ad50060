package textfile

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxBytes is far above the size of a bundle of all public CAs. It ends the read of a device or a log that was
// named by mistake.
const maxBytes = 8 << 20

var errTooLarge = errors.New("the file is larger than 8 MiB")

// Read returns the content of a file or a pipe. A byte order mark is removed, and UTF-16 after one is converted to
// UTF-8. Content without a mark is returned unchanged, so the file may also be a binary key store.
//
// Every error is an [fs.PathError]. If the path may be a secret that was given by mistake, report only its Err.
func Read(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // It was only read.
	decoded := transform.NewReader(file, unicode.BOMOverride(transform.Nop))
	text, err := io.ReadAll(io.LimitReader(decoded, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errTooLarge}
	}
	return text, nil
}
