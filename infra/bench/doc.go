// Command bench is `make bench`. It runs the benchmark of each row, and prints a Markdown table
// for services/docs/benchmarks.md. A line has the ratio, its confidence interval, the target and a verdict:
//
//	ok             the whole interval meets the target
//	missed         no part of it does
//	inconclusive   the interval includes the target
//
// The rows of many streams and of a move from Kafka take long, and run only if they are named. -list shows all rows.
//
// The exit code is 1 if a row is missed or a benchmark fails. The other rows still run.
//
// With -tiny it is `make test-bench`. It finds every benchmark in the source of the tree, also those without a row, and
// runs each once at a tiny size. It judges no figure, and fails only if a benchmark fails or lacks the result of a row.
//
//	usage: go run ./infra/bench [-v] [-pairs N] [-list] [ROW...]
//	       go run ./infra/bench -tiny [-v] [BENCHMARK...]
package main
