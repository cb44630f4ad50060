// Package memnet is a network of several hosts in memory, for tests under testing/synctest.
//
// Connections behave like TCP: they have buffers, deadlines and TCP addresses. A cut link delays
// bytes until it is healed and loses none. A host that is reset loses its listeners and connections.
//
// One mutex guards a whole [Network]. Every wait is on a [sync.Cond] or a channel, so a waiting
// goroutine lets the clock of a synctest bubble advance.
package memnet
