// Package versity is the pinned Versity S3 Gateway over a directory, as package store runs
// it: a second S3 server, by other people, so that nothing rests on the ways of one.
// Objects are files and keep their metadata in extended attributes (user.*), which the
// directory's file system must have.
//
// Applications do not need this package; they use package sdk.
package versity
