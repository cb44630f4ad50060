// Package brokertest has the helpers that the tests of a broker and of its components share: it
// fills streams, damages disks and buckets, inspects shards, and waits for background jobs.
//
// The helpers work on the nodes of servicetest, whose disk, bucket, clock and catalog a test can
// replace. Those that wait need a [testing/synctest] bubble.
package brokertest
