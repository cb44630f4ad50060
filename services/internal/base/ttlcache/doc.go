// Package ttlcache is a bounded map whose entries expire after a fixed time.
//
// Entries are kept in two generations. The older generation is dropped as a whole, so expiry
// needs no timer and no scan, and no memory is kept for keys that are no longer used.
//
// A [Cache] is safe for concurrent use. Its lock is a leaf.
package ttlcache
