// Package recompress gives a record batch another compression. Package batch writes only what the SDK needs,
// while a topic's compression.type can ask for every codec and level that Kafka has.
//
// The package does no I/O. A result has the same records, times and producer as its source, and every
// release and every Kafka client that knows the codec can read it.
package recompress
