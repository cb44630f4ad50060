// Package conda finds and installs pinned programs from conda-forge, for tests that need a program
// that Debian does not package. Each package is installed into its own directory in the user's cache.
//
// Only `make deps` installs. Tests call [Program.Find].
//
// Applications do not need this package; they use package sdk.
package conda
