// Package clock decides whether a broker's wall clock can be trusted.
//
// A wrong clock can destroy data in two ways. A clock that is ahead expires records too early.
// And because append times never go back, one batch that is dated next year dates all later ones.
// A [Guard] therefore compares the clock with the last verified time in the catalog, with the
// object store's clock and with the clocks of the other brokers. While the clock is in doubt,
// expiry by age is suspended and new records get the best available estimate of the time.
// A broker that has no other clock to compare with deletes by the time for which it has run (ages.go).
//
// The decisions are in state.go, which does no I/O. The guard's goroutine gathers the evidence
// (guard.go) and reports a verified time to the catalog (report.go).
//
// # Locks
//
// The state is replaced atomically, so [Guard.AppendTime] and [Guard.CommandTime] take no lock
// and may be called while a shard's lock is held. One mutex serializes the changes. Only the lock
// of the list of brokers is taken under it, and the [Host] is called without it.
package clock
