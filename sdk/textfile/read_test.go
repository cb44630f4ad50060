package textfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRead(t *testing.T) {
	for _, c := range []struct{ name, content, want string }{
		{"empty", "", ""},
		{"shorter than a mark", "a", "a"},
		{"UTF-8", "aé\r\n", "aé\r\n"},
		{"UTF-8 with a mark", "\ufeffaé\r\n", "aé\r\n"},
		{"only a mark", "\ufeff", ""},
		{"little-endian UTF-16", "\xff\xfea\x00\xe9\x00\x3d\xd8\x00\xde", "aé😀"},
		{"big-endian UTF-16", "\xfe\xff\x00a\x00\xe9", "aé"},
		{"long UTF-16", "\xff\xfe" + strings.Repeat("a\x00", 10000), strings.Repeat("a", 10000)},
		{"Java key store", "\xfe\xed\xfe\xed\x00\xff\xfe", "\xfe\xed\xfe\xed\x00\xff\xfe"},
	} {
		got, err := Read(write(t, c.content))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if string(got) != c.want {
			t.Errorf("%s: text = %.40q, want %.40q", c.name, got, c.want)
		}
	}
}

func TestThePathCanBeLeftOutOfEveryError(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, "missing"), write(t, strings.Repeat("a", maxBytes+1))} {
		_, err := Read(path)
		failure, ok := errors.AsType[*fs.PathError](err)
		if !ok {
			t.Fatalf("error for %s = %v, want an fs.PathError", path, err)
		}
		if strings.Contains(failure.Err.Error(), path) {
			t.Errorf("cause = %q, want one without the path", failure.Err)
		}
	}
}
