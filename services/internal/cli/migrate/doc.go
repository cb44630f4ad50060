// Package migrate moves topics from Kafka into streams, with their offsets and the positions of their groups. It is a
// client of both clusters, and only reads the source.
//
//	Check     says what would be refused, and what will differ
//	Round     copies what is due; "varve migrate copy" repeats it
//	Promote   waits until the source stands still, copies the rest, and opens the streams
//	Status    compares the ends of both sides, and on request their records
//
// All state that matters is in Varve. A [Mover] remembers it only to save requests, so it can be killed at any time, and
// several can work on one topic.
//
// # Invariants
//
//   - A range is sent only if the source's log still has the batch that the copy ends with, and has had one leader since.
//   - An offset is passed over only if the source has no committed record there, or has deleted it from its start.
//   - A compacted topic is copied again if a null value may have been removed before the copy reached it.
//   - A stream is promoted only with ends and positions that two surveys have shown, with no consumer in between.
//
// A Mover has one user at a time, apart from [Mover.Totals]. Its goroutines end with the call that starts them.
package migrate
