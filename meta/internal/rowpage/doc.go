// Package rowpage stores many rows of the catalog under one key, and caches such pages.
//
// A page has the rows whose keys are at least its lower bound and below its upper bound. It is never changed, only
// replaced by pages with other keys, so whatever is known about a key stays true.
//
// # Format
//
// The key is "pages/", the upper bound, a NUL byte and 24 random hex digits. The value is:
//
//	u8        version, 1
//	uvarint   number of rows
//	bytes     lower bound
//	...       one zstd frame with the rows, sorted by key
//	u32 LE    CRC32C of all before
//
// A row is its key and its value as bytes, then the revisions of its last write and of its creation as uvarints.
// Bytes are a uvarint length and the content.
//
// # Concurrency
//
// A [Cache] is safe for concurrent use, and holds its lock during no other call. A [Page] is read-only.
package rowpage
