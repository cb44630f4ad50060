package golden

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Rows: U3. What a level has written once stays as it is, whatever the test is told.
func TestU3_AnExistingFileIsNeverUpdated(t *testing.T) {
	dir := t.TempDir()
	first := []byte("the first bytes of a level | with more than one line")
	for _, name := range []string{"x.hex", "x.json"} {
		if _, err := file(dir, 1, name, first, false); err == nil || !strings.Contains(err.Error(), "-update") {
			t.Errorf("%s is missing: %v", name, err)
		}
		for range 2 {
			if kept, err := file(dir, 1, name, first, true); err != nil || !bytes.Equal(kept, first) {
				t.Errorf("%s: %q, %v", name, kept, err)
			}
		}
		before, _ := os.ReadFile(filepath.Join(dir, "level-1", name))
		if _, err := file(dir, 1, name, []byte("others"), true); err == nil || !strings.Contains(err.Error(), "another level") {
			t.Errorf("%s was updated: %v", name, err)
		}
		if after, err := os.ReadFile(filepath.Join(dir, "level-1", name)); err != nil || !bytes.Equal(before, after) {
			t.Errorf("%s is %q now, %v", name, after, err)
		}
		if kept, err := file(dir, 1, name, nil, false); err != nil || !bytes.Equal(kept, first) {
			t.Errorf("%s reads as %q, %v", name, kept, err)
		}
		if _, err := file(dir, 2, name, []byte("others"), true); err != nil {
			t.Errorf("another level: %v", err)
		}
	}
}
