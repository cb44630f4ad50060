// Package etcdkv is the catalog's key-value port on etcd, embedded in this
// process. It is the only room that imports go.etcd.io.
//
// # No ports
//
// A single member runs etcd's server without its network front: calls go straight
// into it, and nothing listens. Its peer address is a placeholder that nobody dials.
//
// # Members
//
// With a [Network] it is one member of several. Whoever starts without files asks the
// others what it is to be:
//
//	AddMember          first start            has the catalog
//	----------> added -------------> learner -----------------> member --RemoveMember--> never again
//
// A learner does not count, so that one that never comes up harms nobody. A member whose
// files are gone must not come back as itself, since it may have voted: it is removed and
// added anew. When most are gone for good, one goes on alone ([GoAlone]).
//
// Every new catalog has an etcd cluster id of its own: its first members agree on a random
// token before they start etcd (see ballot.go). A member of an earlier catalog at the same
// URLs is therefore rejected by the others, and stops with meta.ErrForeign.
//
// # TLS
//
// With a [Security] this package opens both ports and all connections itself, so that certificates
// and CAs can change while etcd runs, and each handshake checks the member's name.
//
// # Values
//
// A stored value is a checksum and the value:
//
//	+----------------------------------+-------
//	| u32 LE, CRC32C of key and value  | value
//	+----------------------------------+-------
//
// etcd's data file has no checksum of its own over values; a rotted one is an
// error that names the key, never a row.
//
// # Damage
//
// etcd ends the process when its files are damaged. [Open] therefore looks first:
// the write-ahead log is read through with its checksums, and the data file page
// by page with every reference bounded, so that damage is a meta.ErrCorrupt that
// names the directory and says what to do. Whatever etcd itself would end the
// process for later (a failing disk) ends only the goroutine it happened on:
// [Store.Failed] is closed, calls fail, and the program decides. The next start believes
// nothing that only the kernel's memory may hold: it is written again first.
// A last record that a power cut has torn is not damage, and is dropped (torn.go).
//
// # Space
//
// Compaction keeps the last revisions only. Once the quota is in use, new keys are
// refused (meta.ErrExhausted), while deletes and assignments still fit in what is
// kept back above it. Should the file fill that too, etcd refuses every write and
// raises an alarm; [Store.Maintain], which also runs on its own, drops history,
// defragments and clears it. A large file that stays half free is defragmented too.
//
// # A full disk
//
// etcd cannot continue after a failed write. With [Options.ReserveBytes], the blocks of its data file and
// of its next log files are allocated ahead, and the file member/reserve holds more. A member that draws
// on that file is full. All stores refuse new keys while the members that are neither full nor down are no
// majority. When the file is used up, the member waits until there is space, and then catches up.
// Defragmentation starts only if the copy fits.
//
// # Routes
//
// A store without a member spreads its calls over the members that answer its probes (remote.go). When one
// falls behind, reads, renewals and watches move to another, and writes end with an unknown outcome (route.go).
// A store whose own member is full or defragments uses the others in the same way (detour.go).
//
// # Batches
//
// Small transactions that arrive during another commit, and that touch different keys, are committed
// as one and share its revision. A member keeps about the last 1,000 such commits in memory. One that is
// further behind gets a copy of the data file.
//
// # Concurrency
//
// A [Store] is safe for concurrent use. Its goroutines (etcd's, those for
// maintenance, the disk and probes, one a watch) end before Close returns. After a failure they,
// and calls under way, may wait for etcd's locks until the process exits.
//
// Applications do not need this package; they use package sdk.
package etcdkv
