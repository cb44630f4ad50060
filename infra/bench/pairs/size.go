package pairs

import "testing"

// Size returns the full value of a benchmark's count or duration, or the tiny one under `go test -short`.
// A tiny run shows only that the benchmark works, and its figures mean nothing.
func Size[T any](full, tiny T) T {
	if testing.Short() {
		return tiny
	}
	return full
}
