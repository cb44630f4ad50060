//go:build system

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/loadtest/cluster"
)

// Rows: T8, T9, T10, N1, C3, W11
//
// The short form, on one object store.
func TestT8_EverythingButTheBucketIsGone(t *testing.T) {
	t.Chdir("../../..")
	s := Setting{Dir: t.TempDir(), Beat: time.Second, Seed: 1, Small: 200}
	s.Varve = cluster.Binary(t)
	if err := s.Build(t.Context(), t.TempDir()); err != nil {
		t.Fatal(err)
	}
	var report strings.Builder
	ok, err := Run(t.Context(), minio.Program(), s, &report)
	// The report is long, and a test runner may show only its first lines.
	for line := range strings.Lines(report.String()) {
		if strings.HasPrefix(line, "WRONG") || !ok && strings.HasSuffix(line, " cluster\n") {
			t.Error(line)
		}
	}
	if err != nil || !ok {
		t.Errorf("not every check holds: %v", err)
	}
	t.Log(report.String())
}
