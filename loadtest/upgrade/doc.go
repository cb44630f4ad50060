// Command upgrade is `make test-upgrade`. It builds every release from the repository's history
// and checks two promises of this tree: the stored data of each release opens whole, and a program
// that follows the manual of the last release keeps working.
//
//	open      this tree opens a data directory, catalog and bucket in which the release has used
//	          each of its features, and 0.5.0 opens them again afterwards
//	restore   this tree restores such a bucket, and 0.5.0 can run the result
//	settings  a restore from a bucket without a journal says that the settings may be old, and nothing
//	          expires until the operator confirms them
//	journal   this tree opens and restores the release's newest settings, purges, repaired gaps and
//	          left-out streams
//	backup    this tree verifies, continues and restores the release's backup copy
//	timelines this tree opens and restores a shard that the release has rewound, and accepts only the
//	          positions up to the cut
//	tombstones
//	          a stream whose tombstone the release has folded stays deleted, and this tree continues the file
//	mixed-group
//	          a Kafka group keeps its members of both protocols
//	paged     this tree opens and restores streams whose rows the release has packed into pages
//	golden    no golden file is gone or changed, although it may have moved
//
// The first start of this tree finalizes format level 5. These checks are for the releases below it:
//
//	full-stop three brokers stop and start again with this tree, and the release is refused afterwards
//	waiting   this tree waits beside two brokers of the release, names them, and changes nothing
//	pages     after a full stop of three brokers with 100,000 streams, the controller is killed under
//	          load while it packs their rows
//
// These checks are for 0.5.0:
//
//	rolling   three brokers are upgraded, rolled back and upgraded again under verified load, and the
//	          release's commands and Go SDK work at each step; after the finalization backup copies
//	          work, and the release is refused
//	python, typescript
//	          the release's SDK works through an upgrade
//	manual-sh, manual-go, manual-py, manual-ts
//	          the examples of the release's manual work with this tree's server, commands and SDKs,
//	          after the steps of the changelog that exceptions.go lists
//
// -quick checks only 0.5.0, so it builds no other release.
//
// Several checks run at a time, and each prints one line. If any fails, the exit code is 1 and
// the logs are kept. The source, binaries and SDKs of each release are kept in the user's
// cache directory, under varve/release-COMMIT.
//
//	usage: go run ./loadtest/upgrade [-quick] [-only CHECK,...] [-release COMMIT] [-jobs N] [-dir DIRECTORY]
package main
