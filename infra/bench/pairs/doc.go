// Package pairs compares two sides of a benchmark, and carries the result to command bench.
//
// A benchmark measures its subject and its baseline in turns with [Measure], so that whatever else the machine does
// affects both. [Report] logs the ratio of each pair. Command bench reads them with [Parse], and computes an [Interval].
// [Size] gives a benchmark the tiny form that `make test-bench` runs.
//
// The package adds the flag -pairs to each program that imports it. It has no locks.
//
// Applications do not need this package; they use package sdk.
package pairs
