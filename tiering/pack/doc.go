// Package pack defines the formats of shared objects, in which the archived records of many small
// shards lie together. It does no I/O.
//
//	packs/<generation>/uploaded/<time>-<uuid>.pack       written by a leader
//	packs/<generation>/rewritten/<number>-<uuid>.pack    written by the compactor or a restore
//	packs/<generation>/index/<number>-<uuid>.part        a part of the index
//	packs/<generation>/drafts/<number>-<uuid>.root       a root, as the catalog names it
//	roots/<generation>-<number>                          the published copy of a committed root
//
// A [Slice] holds consecutive batches of one shard and the shard's state at their end. A pack holds
// slices and a directory of their headers. The index holds the directory entries of all packs that
// it keeps, needed or not, sorted by shard and divided into parts. A [Root] lists the parts.
//
// # Layout
//
// Numbers are little-endian and checksums are CRC32C. A root is one line of JSON, like a manifest,
// but its checksum covers the digits of the version before the body.
//
//	pack    "VARVEPAK" | slice ... | page ... | table | footer
//	part    page ... | table | footer
//	slice   u32 length | entry without its address | u32 checksum of both | block ... | state
//	block   log entries as in a segment, about 1 MiB
//	page    entry ..., about 64 KiB; it ends between two shards
//	table   for each page: its first shard | u32 length | u32 checksum
//	footer  "VARVEPAK" or "VARVEIDX" | u32 each: version, offset of the pages, offset of the table,
//	        checksum of the table, number of entries, size of the object, checksum of the footer
//	shard   u16 length, namespace | u16 length, name | u64 incarnation | u32 shard
//	entry   u8 flags: 1 same shard as the previous entry, 2 same row, 4 stateless, 8 names its pack |
//	        [shard] | [u32 length, row] | [u32 generation | u8 kind | u64 number | 16 uuid] | u16 level |
//	        u64 each: lineage, first mark, mark, parent (lineage, mark), manifest (lineage, mark), epoch,
//	        vector (epoch, LSN), first and next LSN, first and next offset, first and last append time,
//	        start offset, offset of the first block in the pack |
//	        u32 state length | u32 state checksum | u32 count, then for each block:
//	        u32 length | u32 checksum | u64 next offset | i64 last append time
//
// An entry lists its slice's blocks, so a record costs two requests once the root and the part's
// table are cached: one for a page and one for a block. The checksum of a block or a state begins
// with the encoded shard, so a wrong address cannot serve another shard's bytes. The header in
// front of each slice lets [Scan] recover a pack whose directory is damaged.
//
// # Lineages
//
// Within a lineage an offset always has the same record, so duplicate and overlapping slices are
// harmless. [Resolve] follows cuts and parents into earlier lineages.
//
// Applications do not need this package; they use package sdk.
package pack
