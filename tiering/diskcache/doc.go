// Package diskcache keeps pieces of immutable objects in files, so that they need not
// be downloaded again, not after a restart either.
//
//	<dir>/<hash of folder>/<hash of piece>   the bytes as they came; the file's time is its last use
//	<dir>/<hash of folder>/name              the folder's name, by which a [Pruner] judges it
//	<dir>/new                                the one that is being written
//
// The directory is the index: there is no other, in memory or in a file, that could be
// wrong about it. So it may be deleted at any time, whole or in part, while a server runs
// on it, and nothing in it is ever synced. A piece is only handed out once its reader has
// verified it; one that is damaged is removed and counts as absent.
//
// What is worth a file is what was asked for twice, at least 10 seconds apart: what one
// reader asks for page by page, and readers side by side, are served from memory. A scan
// that reads everything once writes nothing, and so neither washes out what others come
// back to nor takes the disk's time from the log.
//
// The cache takes at most its limit, and at most a quarter of what the disk would have free
// without it; when a write fails it gives up half. Beyond that the least recently used goes,
// a tenth at a time, since finding it means to look at every file.
//
// One goroutine, the keeper, writes and removes; reads are the callers' own. Safe for
// concurrent use. A nil Cache holds nothing.
//
// Applications do not need this package; they use package sdk.
package diskcache
