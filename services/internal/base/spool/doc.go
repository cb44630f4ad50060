// Package spool sorts more values than fit into memory. It writes sorted runs to a temporary file, and merges them.
//
// Values are encoded with encoding/gob, however few there are, so only their exported fields return. The file
// is unlinked at once, so a crash leaves nothing behind. A [Sorter] has one lock, which is free while it calls back.
package spool
