// Command testrun is `make test` and the targets that select other Go tests, such as `make test-race`.
// It prints one line for each package with its wall and processor time, and ends with the slowest
// tests, the failures and the counts.
//
//	usage: go run ./infra/ci/testrun [-race] [-core] [-short | -system | -tags LIST] [-run REGEXP] [-count N] [-shuffle] [-seed N] [PACKAGES...]
//
// By default it runs every test of the main module that has no build tag. It builds the server once
// and passes its path to the tests in VARVE_TEST_BINARY. The test binaries stay in bin/test, so that
// the next run links only those whose code has changed.
//
// With -race it runs every package that starts goroutines under the race detector. With -short it
// runs only the quick packages. In both cases testing.Short is true, unless -full is given.
//
// With -tags it runs only the tests in files that need those build tags, and first builds the S3
// servers that they lack. The tag "system" also selects the untagged tests of nested modules.
//
// It exits 0 only if at least one test ran, none failed and none was skipped.
package main
