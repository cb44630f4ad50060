// Package quota accounts for what each namespace uses of one broker.
//
// A [Registry] follows the quotas in the catalog and has a [Tenant] for each. A namespace without
// a quota has no tenant and costs one map lookup. Package api decides what an operation is charged.
// The limits on streams, shards, queues and names are enforced by the catalog transaction that creates them.
//
// # Rates
//
// A rate is a token bucket that holds one second's worth and may go into debt. A request waits for
// the debt that precedes it, whatever its own size, so a large batch passes as easily as a small
// one. A request that would wait longer than its patience is refused and costs nothing.
//
// # Stored bytes
//
// A tenant adds the bytes that this broker accepts to the last measurement of the cluster. Appends
// and scrapes of the metrics start measurements; no timer does. A namespace with more than 1,000 streams is scanned
// once, in steps, and its ledger then follows the changes of its shards. Many such changes start a measurement too.
//
// # Locks
//
// The order is Call, Tenant. The lock of a ledger is a leaf. None is held during I/O or a wait.
package quota
