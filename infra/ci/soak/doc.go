// Command soak is `make soak`: the long forms. It fuzzes every fuzz test of the
// module for a while, one after the other, runs the tests that have a long form
// in full and the larger example workloads, and then all tests many times
// in a random order, with the race detector and without it.
//
//	usage: go run ./infra/ci/soak [-fuzz 1m] [-count 20] [-short]
//
// A failing input that fuzzing finds is kept by go test under testdata/fuzz:
// commit it with the fix.
package main
