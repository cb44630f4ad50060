package profile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func add(name string) func(*File) error {
	return func(f *File) error {
		f.Contexts[name] = Context{Server: "127.0.0.1:1"}
		return nil
	}
}

func TestConcurrentUpdatesLoseNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "varve", "contexts.yaml")
	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() {
			if err := Update(path, add(fmt.Sprint("c", i))); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if f, err := Load(path); err != nil || len(f.Contexts) != 8 {
		t.Errorf("Load = %+v, %v; want 8 contexts", f, err)
	}
}

func TestUpdateKeepsUnknownKeysAndMakesTheFilePrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "contexts.yaml")
	if err := os.WriteFile(path, []byte("\ufeffcontexts:\r\n  prod:\r\n    server: a:1\r\n    token: kept\r\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Update(path, add("local")); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(path); err != nil || !strings.Contains(string(text), "token: kept") {
		t.Errorf("the file is %q, %v; want the unknown key in it", text, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("Stat = %v, %v; want mode 0600", info, err)
	}
}
