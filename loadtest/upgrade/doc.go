// Command upgrade is `make test-upgrade`. It builds the last release from the repository's history
// and checks that this tree keeps two promises: stored data opens whole, and programs keep working.
//
//	open      this tree opens a data directory, catalog and bucket that the release wrote, and the
//	          release opens them again afterwards
//	restore   this tree restores a bucket that the release wrote, and the release can run the result
//	rolling   three brokers are upgraded, rolled back and upgraded again under verified load; after
//	          the finalization the release is refused, as a broker and for a restore of packs
//	commands  the release's commands and SDK work against this tree, and no exit code, JSON field
//	          or metric is gone or changed
//	shards    the release's commands and SDK work, or fail clearly, on a stream that grows or has
//	          more than 64 shards
//	flags     no command or flag is gone or changed
//	go-api    no exported Go name is gone or changed (apidiff)
//	protobuf  no protobuf definition is gone or changed (buf breaking)
//
// Each check prints one line. All checks run even if one fails; the exit code is then 1 and the
// logs are kept. The release's source and binaries are kept in the user's cache directory.
//
//	usage: go run ./loadtest/upgrade [-only CHECK,...] [-dir DIRECTORY]
package main
