package golden

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "write golden files that are missing")

// File returns what testdata/level-LEVEL/NAME keeps, and fails the test when something else
// is written now; with written nil it only reads. A name that ends with .hex is a dump, as
// of `hexdump -C`; others are kept as they are.
func File(t testing.TB, level int, name string, written []byte) []byte {
	t.Helper()
	kept, err := file("testdata", level, name, written, *update)
	if err != nil {
		t.Fatal(err)
	}
	return kept
}

// Once returns what testdata/level-LEVEL/NAME keeps, which write makes only where it is
// missing: for what comes out otherwise each time.
func Once(t testing.TB, level int, name string, write func() []byte) []byte {
	t.Helper()
	_, err := os.Stat(filepath.Join("testdata", fmt.Sprint("level-", level), name))
	if errors.Is(err, fs.ErrNotExist) && *update {
		return File(t, level, name, write())
	}
	return File(t, level, name, nil)
}

func file(dir string, level int, name string, written []byte, update bool) ([]byte, error) {
	path := filepath.Join(dir, fmt.Sprint("level-", level), name)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && written != nil {
		if !update {
			return nil, fmt.Errorf("%s is missing: write it with -update, and commit it", path)
		}
		return written, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, spell(name, written), 0o644))
	}
	if err != nil {
		return nil, err
	}
	if written != nil && !bytes.Equal(text, spell(name, written)) {
		return nil, fmt.Errorf("%s: level %d is written otherwise than before, and logs and buckets are full of what it wrote; "+
			"-update does not change that: give the new form another level\n%s", path, level, cmp.Diff(string(text), string(spell(name, written))))
	}
	return read(name, text)
}

func spell(name string, b []byte) []byte {
	if filepath.Ext(name) == ".hex" {
		return []byte(hex.Dump(b))
	}
	return b
}

func read(name string, text []byte) (b []byte, err error) {
	if filepath.Ext(name) != ".hex" {
		return text, nil
	}
	for line := range strings.Lines(string(text)) {
		_, digits, _ := strings.Cut(line, "  ") // after the position
		digits, _, _ = strings.Cut(digits, "|")
		if b, err = hex.AppendDecode(b, []byte(strings.Join(strings.Fields(digits), ""))); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return b, nil
}
