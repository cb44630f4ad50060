// Package doctor checks whether a server can run with a configuration, and whether a running one
// is healthy: its settings, disk, clock, bucket and peers. Each finding says what to do.
//
// The checks are safe beside a running server. They take none of its locks, bind none of its
// ports and open neither its log nor its catalog. They write only small files and objects with
// random names, which they delete again, and they create no directories.
package doctor
