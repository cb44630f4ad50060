// Package kafkasim is a Kafka cluster in memory, as the source of a migration sees it. It stores real batches, and keeps
// the records beside them, so that a test knows what a consumer would get without decoding anything.
//
// A [Cluster] has one lock, and calls nothing while it holds that.
package kafkasim
