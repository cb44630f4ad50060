// Package apt finds the programs that tests and benchmarks need, and installs Debian packages.
// Tests call [Find], which never installs anything. Only `make deps` calls [Ensure].
//
// Applications do not need this package; they use package sdk.
package apt
