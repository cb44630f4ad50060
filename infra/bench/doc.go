// Command bench is `make bench`: it runs the benchmark behind each row and prints
// one line a row,
//
//	name  figure  reach  ok|short
//
// and nothing else on its standard output. What a benchmark says beside its figure (each
// pair of measurements) goes to standard error with -v. It exits 1 when a row is short.
// If a benchmark fails, the others still run, and the exit code is 1 too. The rows million-* run only
// if they are named.
//
//	usage: go run ./infra/bench [-v] [ROW...]
package main
