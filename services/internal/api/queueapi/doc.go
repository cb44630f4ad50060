// Package queueapi has the operations on queues, their dead letters and their pushes, and measures the backlogs of
// queues and groups for the metrics. Packages [queue] and [push] do the work in each shard. Package [api] describes
// the steps that each operation takes.
//
// # Locks
//
// The tracker of workers and the index of backlogs have one mutex each. Neither is held during I/O or with the other.
package queueapi
