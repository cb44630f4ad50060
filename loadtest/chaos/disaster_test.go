//go:build system

package main

import (
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

// Rows: T8, T9, T10, N1, C3, W11
//
// The short form, on one object store.
func TestT8_EverythingButTheBucketIsGone(t *testing.T) {
	chosen, err := choose("disaster", 3)
	if err != nil {
		t.Fatal(err)
	}
	setting := cluster.Setting{Programs: programs, Dir: t.TempDir()}
	results, err := play(t.Context(), setting, chosen, options{smallCount: 200}, 1, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if r := results[0]; !r.OK() {
		t.Errorf("%d acknowledged; %q; %v", r.Acked, r.Examples, r.Err)
	}
}
