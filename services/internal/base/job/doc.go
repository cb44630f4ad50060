// Package job runs the background work of a broker, and records how each job is doing.
//
// There are two ways to run work. A [Periodic] repeats one pass, by the clock or when it is woken. A [Queue] works
// on keyed items with a bounded number of workers, and retries each item after a [Backoff] of its own. The few
// schedulers that order their work by rules of their own, such as that of uploads, report to a [Progress] instead.
//
// All three appear in the [Registry] of their context, from which the metrics and `varve cluster jobs` are made.
// Without a registry, as in a test of one package, they run in the same way and record nothing.
//
// A [Gate] lets a test wait for and pause the work that changes stored data. Such work calls [Begin] while it
// holds no lock.
//
// # Invariants
//
//   - A pass never overlaps the next one, and an item has at most one attempt at a time.
//   - Items that have failed use at most half of a queue's workers, and never go before an item that has not.
//   - Run returns as soon as its context has ended and the work in progress has returned.
//   - An error that is returned after the context has ended is no failure.
//
// # Locks
//
// No mutex of this package is held during a call to other code, so every method that does not take a context may
// be called under any lock.
package job
