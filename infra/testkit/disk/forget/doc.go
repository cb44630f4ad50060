//go:build linux

// Command forget serves one forgetful disk; package disk runs it.
//
//	usage: forget DIRECTORY BYTES
//
// It mounts an empty file system of that size, says "ok", and takes orders, one a line,
// each answered by "ok" or by what went wrong:
//
//	cut nothing|torn|all SEED    power cut
//	fail sync|write|read         until "heal"
//	fill                         no room, until "heal"
//	delay DURATION               of every sync, until "heal"
//	heal
//
// When its input ends it unmounts and ends.
//
//	kernel --> node, handle --> vfstest.Fault --> vfstest.Mem --(cut)--> the next vfstest.Mem
//
// A power cut takes the mount away from everybody, keeps what the memory says is
// durable, and mounts that anew, so that no page in the kernel's cache survives.
package main
