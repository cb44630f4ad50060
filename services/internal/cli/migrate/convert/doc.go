// Package convert turns what a Fetch of Kafka returns into batches that Varve stores. It does no I/O.
//
// Aborted records and the markers of transactions are left out. A batch keeps its compressed bytes, unless it has a gap
// inside, begins before the requested offset, has the broker's time, or has a format from before Kafka 0.11. The records of
// such a batch are encoded again with the same codec, as one batch for each run of offsets.
package convert
