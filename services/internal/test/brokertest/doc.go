// Package brokertest has the helpers that the tests of a broker and of its components share: it
// fills streams, damages disks and buckets, inspects shards, and waits for background jobs.
//
// The brokers are those of [nodetest]. Helpers that wait need a [testing/synctest] bubble.
package brokertest
