// Package tiering keeps a shard's past in one bucket: it uploads sealed segments,
// writes the manifests that name them, serves cold reads from any broker, and
// removes what the log proves to be garbage. Everything about a bucket is in a
// [Store]; what a shard's log decides (what is committed, who leads) is told to
// it, never guessed.
//
// # Parts
//
// The store's own methods upload, read and collect the segments and manifests of shards.
// Each other subject is a type with its own state:
//
//   - [Ownership] holds the claim on the prefix, and knows the level markers.
//   - [packindex.Index] finds slices, and reads and writes packs and their index.
//   - [Auditor] searches for the missing and damaged objects of a shard, and [Mender] writes them again.
//   - [Salvager] finds what can still be read after a loss, through a store and a cache of its own.
//   - [Snapshots] and [Tombstones] keep the objects that a restore needs besides the records.
//
// # Objects
//
//	claims/<generation>-<cluster id>.json
//	copies/<number>, only in the target of a backup copy: see services/internal/recovery/backup
//	journal/<generation>-<revision>-<after>-<part>.a and .b: see services/internal/recovery/journal
//	manifests/<namespace>/<name>/<incarnation>/<shard>/<lineage>-<mark LSN>.json
//	manifests/<namespace>/<name>/<incarnation>/<shard>/<lineage>-<mark LSN>-<depth>.index.json
//	owners/...: see services/internal/recovery/owner
//	packs/<generation>/... and roots/<generation>-<number>: see package pack
//	snapshots/<generation>-<number>-<token>/<n>.part, and snapshot.json behind them
//	streams/<namespace>/<name>/<incarnation>/<shard>/<lineage>-<epoch>-<base LSN>-<uuid>.seg
//	tombstones/<namespace>/<name>/<incarnation>.json
//	tombstones/~files/<number>-<generation>-<version>-<incarnation>-<checksum>.a and .b
//
// Numbers are 16 lower-case hex digits, a '/' in a name is '~'. A wide name
// ([meta.StreamName.Wide]) takes two elements, ~<folded name>/<mask>, which
// README.md describes under "Names in keys". Objects are
// immutable and no key is written twice with different content. Segments are
// package segment's; those for which no package is named are one line of JSON each:
//
//	{"magic":"varve manifest","version":1,"crc32c":"9ae0daaf","body":{ ... }}
//	  what it is ^            ^ layout      ^ of the bytes of body, as they stand
//
// with one spelling: decoding and encoding again gives the same bytes, and bytes
// that don't are refused.
//
// # Manifests
//
// A manifest is a pure function ([Next]) of its parent and one committed archive
// mark, so anyone may put it and twice is harmless:
//
//	mark 12            mark 40             mark 77
//	+----------+       +----------+        +----------+
//	| manifest |<------| manifest |<-------| manifest |   at most 1,024 segments inline
//	+----------+parent +----------+parent  +-----+----+
//	                                             | older: the 1,024 oldest of 1,025 go to an index
//	                                        +----v----+   object, put before the manifest that
//	                                        |  index  |   names it; 1,024 of those go to one of
//	                                        +---------+   depth 1, and so on
//
// A mark may name a segment that takes the place of small neighbours ([Store.Merge]):
//
//	mark 77: [1,9) [9,12) [12,15) [15,21)        mark 80: [1,9) [9,21)
//	                `------+-------'                              `- one object, made of three
//
// A compaction mark does the same with a segment that holds only some of the records
// ([Store.UploadCompacted]), also for segments in index objects ([Store.Next]).
//
// Segments wholly below the start offset are omitted. The first manifest of a
// lineage names its parent in the lineage before.
//
// # Shared objects
//
// A mark may have a slice in a pack instead of a segment and a manifest. Its manifest is then
// derived ([Derive]) from the slice's header and the newest stored manifest, and lists the offsets
// in between as [Manifest.Packed]. [Store.LoadManifest], [Store.Newest] and [Next] handle both
// kinds. Code that reasons about objects uses [Manifest.StoredID] and [Store.LoadStored].
//
// Manifests name offsets, never packs. Package packindex finds the slice that holds an offset.
//
// # Snapshots
//
// A snapshot's descriptor lists its parts and where each begins; a part is rows of the
// catalog, opaque here, of which each shard's names a manifest:
//
//	snapshot.json --> 0.part  settings, tombstones
//	              --> 1.part  streams from "logs/a" on   --> manifest --> segments
//	              --> 2.part  streams from "logs/m" on   --> ...
//
// What a manifest named so names is never swept ([Pin]), until the snapshot is deleted.
//
// # Concurrency
//
// A [Store] is safe for concurrent use, a [Reader] has one user at a time. Close
// waits for every download. A shared download is cancelled five seconds after its last
// reader has left. Package tiering/internal/download owns the downloads, the memory cache
// and the read-ahead, and states their lock order. The locks of the store, of [Ownership] and of
// [Tombstones] are never held together, or over a request.
//
// Applications do not need this package; they use package sdk.
package tiering
