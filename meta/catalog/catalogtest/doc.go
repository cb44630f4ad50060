// Package catalogtest reads whole lists of a catalog for tests. The server reads them a page at a time, because they
// can be as long as the list of streams.
//
// Applications do not need this package; they use package sdk.
package catalogtest
