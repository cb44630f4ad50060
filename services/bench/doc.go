// Package bench holds benchmarks of the whole server, with one file for each subject. It has no code but tests.
// Command infra/bench runs them by the names of their rows, and knows their targets.
//
// Most rows are ratios to a baseline that is measured in the same run, in alternating pairs (package
// infra/bench/pairs). Rows that count keys or bytes need no pairs. To profile one:
//
//	go test -run '^$' -bench WALBytes -benchtime 1x -cpuprofile cpu.out ./services/bench
//
// Files are created in TMPDIR. That must be on a disk, because a sync costs nothing on a file system in memory.
//
// Applications do not need this package; they use package sdk.
package bench
