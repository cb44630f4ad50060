// Package fitness finds brokers that are registered but only half work, so that others lead in their place.
//
//	work and probes -> Meter -> Report -> (answers to probes) -> Judge -> Verdict -> catalog -> every broker
//
// A [Meter] measures one part of a broker: its disk, the bucket, the catalog, or its link to another
// broker. Every second, each broker fetches the [Report] of every other. [Judge] is a pure function
// that turns the reports into a [Verdict]. The controller stores that, and placement, status,
// readiness and metrics all use the stored one. Another broker stores it if the controller itself is
// demoted. A [Monitor] does this for one broker.
//
// # Probes
//
//   - The network is probed every second, on a new connection to every other broker.
//   - The catalog is probed every second, by the renewal of the lease and a read.
//   - The disk is probed by writing and syncing 4 KiB in the folders of the log and the catalog.
//   - The bucket is probed by writing, reading and deleting 1 MiB.
//
// # Invariants
//
//   - A broker is demoted only if another has recently succeeded at the same probe. A fault that all
//     brokers share changes nothing.
//   - Dead, failing, slow and recovering brokers together are a minority, or none is slow or recovering.
//   - A verdict decides only where work goes. It changes no quorum, no member and no storage id, so a
//     wrong one costs an election and never a record.
//   - A report is made without I/O, and the loop that judges waits for none. Both go on while a part hangs.
//   - Reports hold durations and no times, so the brokers' clocks need not agree.
//   - The disk and the bucket are probed only while some broker has trouble with them.
//
// # Locks
//
// Monitor.mu may be held while a meter's lock is taken. Neither is held during a call to the host, so
// the verdict may be read under a shard's lock.
package fitness
