package queue

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has a type for each request to a shard. [Service.Serve] runs them. A new one also needs a
// message in queue_peer.proto, and a feature if brokers of the previous release may receive it.

// StatusRequest asks for the state of a queue in a shard. It wakes no shard, and has a result even
// if the queue is missing.
type StatusRequest struct {
	returns[StatusResult]
	Read         time.Duration // How long the shard may read its backlog.
	CountBlocked bool          // Without it, blocked jobs count as ready.
}

// StatusResult is the result of a [StatusRequest].
type StatusResult struct {
	ShardStatus
	Next meta.Offset // The first offset that is not done.
}

// QueuesRequest asks for the names of a shard's queues. It wakes no shard, and ignores the call's group.
type QueuesRequest struct{ returns[[]string] }

// CreateRequest creates the queue in a shard, unless it exists there.
type CreateRequest struct {
	returns[NoResult]
	Settings Settings
	Push     Push
}

// ConfigureRequest creates the queue in a shard, or changes its settings.
type ConfigureRequest struct {
	returns[NoResult]
	Settings Settings
}

// SetPushRequest stores a push if its version is higher. The result is the push that is stored then.
type SetPushRequest struct {
	returns[Push]
	Push Push
}

// ForgetRequest deletes the queue from a shard.
type ForgetRequest struct{ returns[NoResult] }

// ArchiveRequest waits until the entries of a shard are in the bucket.
type ArchiveRequest struct{ returns[NoResult] }

// WaitRequest waits until a record is available. The result says whether one is.
type WaitRequest struct {
	returns[bool]
	Timeout time.Duration
	ForPush bool // The caller is the queue's push, which runs on the leader. It is not sent between brokers.
}

// TakeRequest leases up to Limit records.
type TakeRequest struct {
	returns[[]Delivery]
	Limit   int
	ForPush bool // As in [WaitRequest].
}

// SettleRequest applies an action to leases, and exchanges the newest results of the queue.
type SettleRequest struct {
	returns[SettleResult]
	Settlement Settlement
	Streak     Streak
}

// SettleResult is the result of a [SettleRequest].
type SettleResult struct {
	Stale  []int // Indexes into the receipts.
	Streak Streak
}

// ShareStreakRequest exchanges the newest results of a queue with a shard's broker. It wakes no shard.
type ShareStreakRequest struct {
	returns[Streak]
	Streak Streak
}

// PermitRequest asks the first shard for up to Limit permits of the queue's rate limit.
type PermitRequest struct {
	returns[PermitResult]
	Limit int
}

// PermitResult is the result of a [PermitRequest].
type PermitResult struct {
	Count int
	Wait  time.Duration // The permits are valid after this time.
}

// LockRequest replaces the locks that redriven jobs have in a shard of the source. The result has
// the hashes of the locked keys that no running job has.
type LockRequest struct {
	returns[[]uint64]
	Locks entry.KeyLocks
}

// RenewLocksRequest makes the redriven shard send its locks to the shards that need them, and to Source.
type RenewLocksRequest struct {
	returns[NoResult]
	Source uint32
}

// JobAction is what a [JobRequest] does to a job before it describes it.
type JobAction uint8

// The actions on one job. The numbers are sent between brokers.
const (
	LookUpJob JobAction = iota + 1 // Changes nothing.
	CancelJob                      // Cancels the job, if its state allows that.
	RetryJob                       // Ends the wait for the job's retry.
)

// JobRequest acts on the job whose record is at Offset in shard Source of the queue's stream. An
// internal shard looks for its copy of that record. The state is 0 if the shard does not have the job.
type JobRequest struct {
	returns[JobStatus]
	Action JobAction
	Source uint32
	Offset meta.Offset
}

// NoteCancelledRequest records in a shard of the source that the redriven copy of a record was cancelled.
type NoteCancelledRequest struct {
	returns[NoResult]
	Offset meta.Offset
}

// ListJobsRequest asks for up to Limit unfinished jobs from an offset on.
type ListJobsRequest struct {
	returns[ListJobsResult]
	From  meta.Offset
	Limit int
	Key   []byte // If it is not empty, no other key is selected.
	All   bool   // Also selects the jobs that wait only for a worker or for their own time.
}

// ListJobsResult is the result of a [ListJobsRequest].
type ListJobsResult struct {
	Jobs []ListedJob
	Next meta.Offset // Where to continue, or [meta.MaxOffset] if the shard has no more jobs.
}

// FetchRequest asks for the record at an offset. The result is nil if the shard does not have it.
type FetchRequest struct {
	returns[*Letter]
	Offset meta.Offset
}

// SearchRequest asks for the first record that a search selects from an offset on.
type SearchRequest struct {
	returns[SearchResult]
	From   meta.Offset
	Search Search
}

// SearchResult is the result of a [SearchRequest].
type SearchResult struct {
	Found *Letter     // The record without its value, or nil.
	Next  meta.Offset // Where to continue if none was found, or [meta.MaxOffset] if the search is over.
}

// AppendRequest appends a batch of letters to an internal shard.
type AppendRequest struct {
	returns[NoResult]
	Batch []byte
}

// ListLettersRequest asks an internal shard for up to Limit unfinished letters between two ids.
type ListLettersRequest struct {
	returns[ListLettersResult]
	From, Until meta.Offset
	Limit       int
}

// ListLettersResult is the result of a [ListLettersRequest].
type ListLettersResult struct {
	Letters []Letter
	Next    meta.Offset // The id at which to continue.
}

// Resolution is what a [ResolveRequest] does with dead letters.
type Resolution uint8

// The resolutions. The numbers are sent between brokers.
const (
	Redrive Resolution = iota + 1 // The jobs run again.
	Discard                       // The letters are dropped.
)

// ResolveRequest redrives or discards the dead letters with the given ids. Without ids, it takes
// some of those between From and Until. If an id does not exist, the reply is [Refusal.Missing].
type ResolveRequest struct {
	returns[ResolveResult]
	Resolution  Resolution
	IDs         []meta.Offset
	From, Until meta.Offset
}

// ResolveResult is the result of a [ResolveRequest].
type ResolveResult struct {
	Count uint64      // The number of letters that were resolved.
	Next  meta.Offset // The id at which to continue, or the one that does not exist.
}

// FindPurgedRequest reads one page of an internal shard, and looks for the letters of purged sources.
type FindPurgedRequest struct {
	returns[FindPurgedResult]
	From meta.Offset
}

// FindPurgedResult is the result of a [FindPurgedRequest].
type FindPurgedResult struct {
	End  meta.Offset // The offset after the page's last letter of a purged source, or 0.
	Next meta.Offset // The offset after the page.
}

// EraseRequest moves some of the letters between From and Until that were not purged to the end of
// an internal shard. With an empty range, it only trims the shard. The result is where to continue.
type EraseRequest struct {
	returns[meta.Offset]
	From, Until meta.Offset
}
