// Package storage tests archiving, compaction, garbage collection, expiry, reads and repairs on whole brokers.
// It has only tests. The name of a file begins with the package that it is about.
package storage
