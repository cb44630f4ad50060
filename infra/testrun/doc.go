// Command testrun is `make test`, `make test-race`, `make test-short` and `make test-system`. It runs
// the tests of every module, prints one line for each package with its wall and processor time, and
// ends with the slowest tests, the failures and the counts.
//
//	usage: go run ./infra/testrun [-race | -short | -system] [-run REGEXP] [-count N] [-shuffle] [-seed N] [PACKAGES...]
//
// By default it runs every test that has no build tag. It builds MinIO and the Versity gateway
// into the user's cache directory if they are missing, and installs nothing else. It builds the
// server once and passes its path to the tests in VARVE_TEST_BINARY. The test binaries stay in
// bin/test, so that the next run links only those whose code has changed.
//
// With -race it runs every package that starts goroutines under the race detector. With -short it
// runs only the quick packages, without an S3 server. In both cases testing.Short is true, unless
// -full is given. With -system it runs only the tests in files that have the build tag "system".
//
// It exits 0 only if at least one test ran, none failed and none was skipped.
package main
