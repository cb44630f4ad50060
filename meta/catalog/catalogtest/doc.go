// Package catalogtest reads whole lists of a catalog for tests. The server reads them a page at a time, because they
// can be as long as the list of streams.
package catalogtest
