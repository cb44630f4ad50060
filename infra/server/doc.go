// Package server runs the varve binary as a process of its own, for the local
// stack, the guided tour and the demonstration: build it, start it, wait until
// it serves, stop it in order or kill it. Other servers can be run the same way.
//
// A Process owns one goroutine, which waits for the operating system's process
// and ends with it. Methods are safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package server
