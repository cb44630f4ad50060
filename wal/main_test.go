package wal

import (
	"runtime/debug"
	"testing"
)

// The tests open and discard thousands of logs and keep little alive, so by default the garbage
// collector would run all the time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}

// sized returns the usual size of a test, or the smaller one under -short.
func sized[T any](usual, short T) T {
	if testing.Short() {
		return short
	}
	return usual
}
