// Command testrun is `make test`, `make test-short` and `make test-system`. It runs the tests of
// every module, prints one line for each package, and ends with the counts.
//
//	usage: go run ./infra/testrun [-short | -system] [-run REGEXP] [-count N] [-shuffle] [-jobs N] [PACKAGES...]
//
// By default it runs every test that has no build tag. It builds MinIO and the Versity gateway
// into the user's cache directory if they are missing, and installs nothing else. Every package
// runs under the race detector, except for a few that start no goroutines. If no C compiler
// works, it says so and runs the tests without the race detector.
//
// With -short it runs only the quick packages, without the race detector and without an S3
// server. With -system it runs only the tests in files that have the build tag "system".
//
// It exits 0 only if at least one test ran, none failed and none was skipped.
package main
