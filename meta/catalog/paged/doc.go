// Package paged keeps the cold rows of the catalog in compressed pages, and hides that from the catalog.
//
// etcd needs about 230 bytes of memory for each key, whatever its value. The folders that grow with the number of streams
// therefore do not have a key for each row. A [Store] behaves as the store beneath it would without pages, and a
// [Pager] moves rows into them. Package rowpage has the format of a page.
//
// # Invariants
//
//   - Pages partition each folder. A page is never changed, only replaced under a new key.
//   - A write makes an ordinary key, which is called loose. A delete writes a loose marker. Only packing removes a loose key,
//     and it replaces the covering page in the same transaction.
//   - A read takes loose keys and pages at one revision. A loose key wins over a page. A page that is missing or damaged
//     is an [ErrDamagedPage], never an absent row.
//   - A comparison is evaluated on such a read, and replaced by guards which hold only while that read is current.
//   - All this begins with the transaction that creates the key pages/enabled. Earlier rows are valid loose keys.
//
// # Differences from a plain store
//
// In a paged folder, a store refuses leases, keys with a NUL byte and values that begin with 0xff, and it reports
// [kvstore.KeyValue.Created] only if the [Folder] asks for it. Two concurrent deletes of one row may both move the
// revision and reach a watch. A range or a prefix must not extend from outside into a paged folder.
//
// # Concurrency
//
// No lock is held during a request to the store beneath. Each watch of a paged folder has a goroutine, for which its
// Close waits.
//
// Applications do not need this package; they use package sdk.
package paged
