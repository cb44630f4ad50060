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
// # Design choices
//
//   - A segment is normally uploaded in one request, because stores charge for each part. A first pass over the log
//     computes its size and CRC32C. A directory bucket needs no such pass.
//   - A reader checks the shard, lineage, epoch and first LSN in a segment's index. Another shard's segment could
//     have the same size and valid checksums.
//   - A manifest records only the epoch of its last entry. Replicas discard older epochs at different times, and
//     would otherwise compute different manifests.
//   - A prefix is released by a claim of the next generation, because claims are never overwritten. If two claims
//     have the same generation, neither is valid.
//   - The index keeps every slice of every pack, needed or not. Otherwise a purge could miss a trimmed or duplicate
//     slice.
//   - Compacted streams keep their own segments. Key compaction replaces whole segments, and so needs to know
//     nothing of packs.
//   - A merge is committed by an archive mark, and replaces exactly its inputs. It runs beside the uploads, and
//     does not start while the log is short of space. Recently uploaded small segments stay in a sixteenth of the
//     memory cache, which saves their download.
//   - Segments of an earlier lineage, and those that have moved to an index object, are not merged.
//   - Tombstones have files of their own, although the journal has the recent ones too. A backup copy has no
//     journal, and a bucket that has lost its journal must still keep a deleted stream deleted.
//   - The files of folded tombstones are not merged into one sorted list. Lookups are rare and ask for many names
//     at once, so a scan is enough, and a complete file is never rewritten or copied twice.
//   - Finding garbage and deleting it are separate steps. The log is asked after the listing was made, so a segment
//     that was committed in between is safe. Snapshots and running reads are checked before the delete.
//   - A manifest is deleted after the objects that it retired, so an interrupted run can find them again.
//   - Bulk work shares the memory of the read-ahead. Compaction, verification, a page of a table and similar work
//     load blocks or objects concurrently, and use them in order.
//   - A scan requests eight blocks at a time, because an object store needs less processor time for large ranges.
//     It uses an HTTP/1.1 connection of its own, which is cheaper than HTTP/2 for a single transfer. Large requests
//     start one after another, because socket buffers are too large for slow reading to slow the store down.
//   - Clients can fetch whole blocks themselves, by signed URL or through a broker. This works only for segments
//     that the newest manifest names, so an uncommitted upload cannot be read.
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
