// Package fsynctrace shows that a broker's acknowledgements never outrun its fsyncs. It
// runs the real binary under strace, appends records that can be recognised in the trace,
// and requires this order of each:
//
//	a write of it to a file of the data directory has returned
//	  --> an fsync of that file begins --> and returns 0 --> the client has the answer
//
// No clock is involved. strace prints a call before it lets the thread go on, so the
// length of the trace when an answer arrives is that answer's place among the calls.
// strace also holds back every fsync for a while, so that an answer that is sent too early
// arrives too early, however fast the disk is.
//
// It needs Linux and strace.
//
// Applications do not need this package; they use package sdk.
package fsynctrace
