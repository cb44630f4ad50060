package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
)

// The tour must not show another stream's objects as its own.
func TestPacksAreTheToursOwn(t *testing.T) {
	objects := t.TempDir()
	for key, content := range map[string]string{"packs/1/uploaded/a.pack": second, "packs/1/uploaded/b.pack": "other", "streams/tour/log2/1/0/c.seg": second} {
		path := filepath.Join(objects, key)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	found := packs(objects)
	if len(found) != 1 || filepath.Base(found[0]) != "a.pack" {
		t.Errorf("found %v", found)
	}
	if found := packs(filepath.Join(objects, "missing")); len(found) != 0 {
		t.Errorf("found %v in a directory that is not there", found)
	}
}

// The whole tour, on the real binary: append, read, tail, tier, SIGKILL, replay.
// It fails at the first command that prints anything but what went in.
func TestTour(t *testing.T) {
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for range 2 { // a second tour starts from what the first one left
		if err := show(t.Context(), cluster.Binary(t), filepath.Join(dir, "data"), address, true); err != nil {
			t.Fatal(err)
		}
	}
}
