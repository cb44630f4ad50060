// Command kafkaload runs the Kafka clients of `make chaos`. It is a separate program because
// franz-go's client is a dependency of this module only.
//
//	usage: kafkaload -brokers HOST:PORT,... -topic NAME -partitions N [-seed N] [-incremental]
//
// Two producers with franz-go's default settings (idempotent, acks=all) write numbered records to an
// existing topic. Three members of a group read and commit them, and keep leaving and joining. A
// monitor asks every broker for the group's positions, so a former coordinator is asked too.
// With -incremental, the Java client and librdkafka keep joining and leaving a second group, which uses KIP-848.
//
// The program prints the line "ready" once each partition has an acknowledged commit. Closing its
// standard input says that the faults have ended. It then writes to every partition once more,
// waits until the group has committed all records, and prints a kafkacheck.History as JSON.
// The clients log to standard error.
package main
