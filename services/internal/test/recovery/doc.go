// Package recovery tests snapshots, the journal, backup copies, restores and verification on whole brokers.
// It has only tests. The name of a file begins with the package that it is about.
package recovery
