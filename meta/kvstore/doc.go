// Package kvstore declares the key-value store beneath the catalog: [KV], its transactions, its watches and its limits.
// It has no state and does no I/O.
//
// Package etcdkv implements the store on embedded etcd, and memkv in memory for tests. Package paged wraps either of
// them. All three must pass the conformance suite in kvtest.
//
// # Invariants
//
//   - The store has one revision, which rises with every transaction that changes something.
//   - A store that is replaced by an older copy counts the same revisions again, for other writes. A revision alone
//     therefore does not prove that a key is as it was read; see [Unchanged].
//   - Only [meta.ErrUnknown] leaves open whether a transaction was applied.
//
// Applications do not need this package; they use package sdk.
package kvstore
