// Package kafka holds the tests that run real Kafka clients against the varve binary, on one
// broker and on three. They have the build tags kafka and system, and `make test-kafka` runs them.
//
// The clients keep their default settings, except where a test is about a setting. The Go clients
// run in the test process. Each of the others runs a driver from testdata, which reads one JSON
// request per line and writes one JSON response per line, so all clients pass the same tests.
//
// The files in testdata and package apache pin the versions of the other clients. The tests
// install them with mvn, pip and npm into varve/kafka in the user's cache directory. Those three
// programs and kcat come from `make deps`. Every server listens on loopback only. TestDev uses the
// default ports in a network namespace, so it needs root or unprivileged user namespaces.
//
// Applications do not need this package; they use package sdk.
package kafka
