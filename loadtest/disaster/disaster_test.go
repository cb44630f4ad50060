//go:build system

package main

import (
	"testing"
	"time"

	"github.com/varve-io/varve/infra/minio"
)

// Rows: T8, T9, T10, N1, C3, W11
//
// The short form, on one object store.
func TestT8_EverythingButTheBucketIsGone(t *testing.T) {
	t.Chdir("../..")
	s := Setting{Dir: t.TempDir(), Beat: time.Second, Seed: 1, Small: 200}
	if err := s.Build(t.Context(), t.TempDir()); err != nil {
		t.Fatal(err)
	}
	ok, err := Run(t.Context(), minio.Program(), s, t.Output())
	if err != nil || !ok {
		t.Fatalf("not every check holds: %v", err)
	}
}
