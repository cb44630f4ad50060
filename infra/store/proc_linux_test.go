//go:build minio

package store_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/store/minio"
)

func TestPauseReturnsWhenEveryThreadHasStopped(t *testing.T) {
	s, err := minio.Start(t.Context(), minio.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Kill()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", s.PID()))
	if err != nil || len(threads) == 0 {
		t.Fatalf("found the threads %v: %v", threads, err)
	}
	for range 200 {
		s.Pause()
		for _, thread := range threads {
			if stat, err := os.ReadFile(thread); err == nil && !strings.Contains(string(stat), ") T ") {
				t.Fatalf("a thread has not stopped: %s", stat)
			}
		}
		s.Resume()
	}
}
