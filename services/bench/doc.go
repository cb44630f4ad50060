// Package bench holds the benchmarks that a change to the hot paths is judged by:
// one file a subject, one benchmark for a row of `make bench`, or for a few that belong
// together; that command knows what each has to reach. There is no code but tests.
//
// A row is a ratio against something plain that is measured in the same run, so that
// it says the same on a slow machine: five pairs, one half after the other, and the
// median of their ratios. Rows that count bytes or allocations need no pair.
//
//	go test -run '^$' -bench WALBytes -benchtime 1x -cpuprofile cpu.out ./services/bench
//
// Files are made where TMPDIR says; let that be a disk, as a file system in memory
// syncs for nothing.
//
// Applications do not need this package; they use package sdk.
package bench
