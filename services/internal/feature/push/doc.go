// Package push sends the jobs of queues to URLs, signed by the Standard Webhooks specification.
//
// The leader of a shard runs a [worker] for each push that has unfinished jobs. It leases and settles them as any
// other worker does, so the queue decides about order, delays, retries and dead letters. This package stores nothing.
//
// # Invariants
//
//   - A connection is made only to an address that the [Allowlist] admits, after the name was resolved.
//   - A job loses an attempt only through its target, and never through this broker's list or its stop.
//   - If the receiver may still be working on a call, its job and its key are held until the call's timeout. After a
//     crash the lease does that, because the queue makes it longer than the timeout.
//   - No error, dead letter or log line has a secret, or the user, the path or the query of a URL.
//   - The jobs that workers hold, and so their connections, are bounded for the broker; see [Service.reserve].
//
// Service.mu is the only lock, and nothing is called while it is held.
package push
