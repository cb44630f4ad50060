// Package brokertest has the helpers that the tests of a broker and of its components share: it
// fills streams, damages disks and buckets, inspects shards, and waits for background jobs.
//
// Helpers that take a broker, a disk or a bucket also work with nodetest. The others take the nodes
// of servicetest, which suit tests that replace a part or simulate hours. Those that wait need a
// [testing/synctest] bubble.
package brokertest
