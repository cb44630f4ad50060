// Package tombstone keeps the tombstones of deleted streams in the bucket, and takes old ones out of the catalog.
// Package tiering has the format of the files.
//
// # The life of a tombstone
//
//  1. A delete writes its row. [Secure] stores it in the bucket: alone as an object, or with others as a batch.
//  2. A [Folder] moves those objects and batches into the newest folded file, and deletes them after the grace.
//  3. When the purge has ended and no snapshot keeps records of the name, a later fold writes the row to the newest
//     file again, raises the catalog's folded floor, and removes the row.
//  4. [Find] answers for a replica or a slice that turns up afterwards.
//
// The newest folded file is replaced by larger versions until it is full. It then stays for ever.
//
// # Invariants
//
//   - The bucket's tombstones are the union of all objects and files, and the highest of a name counts. Writing one
//     again is harmless.
//   - A row or an object is removed only after the same fold has read back both copies of a file that has it.
//     Safety therefore does not depend on having one folder.
//   - A fold raises the floor beyond the verified clock only if a floor is there already.
//
// A [Writer] has one lock, which is a leaf.
package tombstone
