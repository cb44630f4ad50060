// Package upkeep does a broker's periodic maintenance. A [Checkpointer] writes the checkpoints
// that free log files, an [Eraser] overwrites deleted records on the local disk, and a
// [Housekeeper] does the periodic work on the bucket that is not garbage collection.
//
// The package has no locks. The methods that request work never block, so they may be called
// under a shard's lock and from the log's callbacks.
package upkeep
