// Package ingest fills the archive of a stream with the records of a Kafka topic, and keeps their offsets.
//
// The log cannot have gaps, so a copy goes straight to the bucket. Its shards have no replicas, and any broker can do
// any step. The shard's row in the catalog orders the steps:
//
//	append    write the manifest of the row's segment, upload the next segment, and put that into the row
//	promote   reserve a mark in each row, write a manifest with the positions, and commit all shards together;
//	          then write the journal, and open the shards
//
// # Invariants
//
//   - A row advances only from the offset that it has, so two copies of a partition store each record once.
//   - A manifest is a function of its parent and of what a row has committed, so no key gets two contents.
//   - The journal has the stream before its first object is written, and the promotion before a shard opens. A restore
//     therefore knows whether the objects are a whole stream.
//   - Nothing deletes an object of a copy, unless the stream is deleted. A scan after the promotion finds those that lost a race.
//
// The package has no lock, and its goroutines end with the call that starts them.
package ingest
