// Package server builds the varve binary, and runs any server as a process: it starts it, waits
// until it serves, and stops or kills it. Brokers are started through package loadtest/cluster,
// which uses this one. Tests get their binary from [TestBinary].
//
// A Process owns one goroutine, which waits for the operating system's process
// and ends with it. Methods are safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package server
