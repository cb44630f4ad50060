// Package readscope lets several reads of the catalog share one round trip to its leader.
//
// After a linearizable read, the member in this process has applied everything that was committed before
// that read began. Each later read of the member returns a state that was current at some moment since, and
// never an older one than the read before it. A caller that learns nothing from other processes in between
// cannot tell such reads from linearizable ones. A scope must therefore end before its caller waits for
// anything but reads, and a write makes the next read linearizable again.
package readscope
