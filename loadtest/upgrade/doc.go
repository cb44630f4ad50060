// Command upgrade is `make test-upgrade`. It builds every release from the repository's history
// and checks that this tree keeps two promises to each: stored data opens whole, and programs keep
// working.
//
//	open      this tree opens a data directory, catalog and bucket in which the release has used
//	          each of its features, and the release opens them again afterwards
//	restore   this tree restores such a bucket, and the release can run the result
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
//	rolling   three brokers are upgraded, rolled back and upgraded again under verified load; after
//	          the finalization backup copies work, and a release of a lower format level is refused
//	pages     three brokers with 100,000 streams are upgraded and finalized under load, and the
//	          controller is killed while it packs their rows; -quick leaves this check out
//	commands  the release's commands and SDK work against this tree, and no exit code, JSON field,
//	          metric, HTTP route or version of a Kafka request is gone or changed
//	shards    the commands and SDK of format level 1 work, or fail clearly, on a stream that grows or
//	          has more than 64 shards
//	transactions
//	          the release's commands read only the committed records of this tree's transactions
//	copied    the release's commands read a stream that was copied from Kafka, with its gaps
//	python, typescript
//	          the release's SDK works through an upgrade, and no exported name or parameter is gone
//	flags     no command or flag is gone or changed
//	go-api    no exported Go name is gone or changed (apidiff)
//	protobuf  no protobuf definition is gone or changed (buf breaking)
//
// The checks from open to golden cover stored data. With -quick, only the last release gets the others,
// and only it opens the data again after this tree.
//
// Several checks run at a time, and each prints one line. If any fails, the exit code is 1 and
// the logs are kept. The source, binaries, SDKs and exported names of each release are kept in the user's
// cache directory, under varve/release-COMMIT.
//
//	usage: go run ./loadtest/upgrade [-quick] [-only CHECK,...] [-release COMMIT] [-jobs N] [-dir DIRECTORY]
package main
