// Package ordinary sends the loads that are common in production to a cluster that speaks the Kafka
// protocol: single records from many services with readers at the tail ([Services]), compressed JSON
// records ([Events]), and reads from the start ([Topic.Replay]). Its clients have franz-go's
// defaults, except where a load says otherwise.
//
// A [Topic] keeps the number and a checksum of the acknowledged records of each partition. Every
// reader computes the same from what it gets, and fails if they differ. The checksum covers offsets,
// keys and values, so a record that is lost, repeated, moved or changed fails the load, and the records
// need no fields for the check.
//
// A topic serves one load at a time. The caller measures time and resources.
package ordinary
