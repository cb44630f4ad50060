// Package journal keeps a copy of the catalog's settings in the bucket, so that a restore has the newest
// ones. It covers tokens, namespaces, quotas, streams, deletes, purges and what earlier restores have decided.
// Package catalog says which rows are pending and decodes them; this package does the I/O.
//
// # Format
//
// An entry has the rows that changed between two revisions of the catalog. A checkpoint is an entry that
// begins at revision 0. An entry without rows shows only how far the catalog has got, so that an older
// copy of the catalog can be recognized; see [Compare]. An entry consists of parts, and each part is stored twice:
//
//	journal/<generation>-<revision>-<after>-<part>.a
//	journal/<generation>-<revision>-<after>-<part>.b
//
// Numbers are 16 hex digits. A part is text:
//
//	varve journal 1 <its key without the suffix>
//	<key> TAB <row>                                  any number of these; an empty row is a delete
//	<"more" or "last"> <CRC32C of all before it>
//
// # Invariants
//
//   - The content of a part follows from its key, so any broker may write it any number of times.
//   - A reader uses the newest complete checkpoint and the later entries of its generation. It knows that
//     an entry is lost if both copies are damaged, or if a later entry begins after it.
//   - Entries are deleted only after a later checkpoint has been in the bucket for the grace. Those of
//     earlier generations stay until the cluster has inherited them.
//
// A [Writer] has one lock, which lets concurrent calls of [Writer.Save] share an entry.
package journal
