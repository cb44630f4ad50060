// Package franz is the driver for every system that speaks the Kafka protocol. It uses franz-go
// with its default settings, which include acks=all and idempotence, but without compression.
//
// A stream is a topic with a replica on every broker, and a shard is a partition. The producers of
// a connection share one franz-go client, and each read has a client of its own.
package franz
