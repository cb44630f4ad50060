// Package outdated recognizes a catalog that is older than the cluster's data, as after a backup or a volume
// snapshot was put in its place. Such a catalog would wake shards from old bases, which hides acknowledged
// records, and would bring deleted streams back.
//
//	proof                                                  found by
//	an entry of the journal that the catalog did not write [CheckBucket], before the bucket's first use
//	a root of the packs that the catalog did not commit    the same
//	an epoch in the log that the catalog did not grant     [CheckLog], before any replica is used
//
// A broker that finds a proof stores it in the catalog and exits. All others then exit too; see [Watch].
// A proof that rests on an object ends when that object is removed.
//
// An operator who recovers the catalog from one member accepts that it may lack changes. The first start
// afterwards compares every shard with the bucket, and every start compares the log. Lost deletes, creations
// and growths are repeated, and a shard whose row has lost changes is offline until it is abandoned. Lost
// snapshots get their rows back, and nothing expires until the operator confirms the settings. Only the journal
// can then prove a further setback, because the logs and the roots may stay ahead of the catalog.
//
// The package also recognizes a copy of the bucket that is older than the catalog; see [ErrBucket]. That stops only
// the broker that was given the copy, and nothing is stored.
//
// # Invariants
//
//   - The catalog is read linearizably, and after the proof. The progress of other brokers is thus never a proof.
//   - A missing, damaged or refused object proves nothing about the catalog.
//   - A shard that the catalog does not know proves nothing. Its replica is kept and reported.
//
// The package has no locks.
package outdated
