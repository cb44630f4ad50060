// Package migrateapi has the operations by which a client copies a Kafka topic into a stream, with its offsets.
// Package ingest writes the objects. Any broker serves every operation, and each can be repeated.
package migrateapi
