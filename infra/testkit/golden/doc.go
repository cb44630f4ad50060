// Package golden keeps what each format level writes, for ever, for tests: what a level
// has written once must read the same in every later release.
//
// The files of a room lie in its testdata/level-N. A new one is written by
//
//	go test ./room -update
//
// which never changes one that is there: other bytes are another format level, with files
// of its own beside the old ones.
//
// Applications do not need this package; they use package sdk.
package golden
