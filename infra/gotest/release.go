package gotest

// Release is the commit of the last release. `make test-upgrade` compares this tree with it, and
// `make check` lints the code that is new since.
const Release = "1d48396d13f1d81d89b2bdeda469bcfdf6f0d5ca"
