package main

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/check/kafkacheck"
)

// recorder collects the history. It is safe for concurrent use.
type recorder struct {
	begin time.Time

	mu       sync.Mutex
	history  kafkacheck.History
	progress []progress               // By partition.
	readers  map[string]time.Duration // When each client got the partition that it read last; see incremental.go.
}

// progress is how far the clients have come in one partition.
type progress struct {
	lastSent  time.Duration // When the latest acknowledged record was sent.
	end       int64         // The offset after the highest acknowledged record.
	committed bool          // A commit was acknowledged.
	position  int64         // The highest position that the monitor saw.
	read      int64         // The offset after the highest record that those clients read.
}

func newRecorder(partitions int) *recorder {
	return &recorder{begin: time.Now(), progress: make([]progress, partitions), readers: map[string]time.Duration{}}
}

func (r *recorder) now() time.Duration { return time.Since(r.begin) }

func (r *recorder) all(ok func(progress) bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(r.progress, func(p progress) bool { return !ok(p) })
}

func (r *recorder) beginFaults() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.FaultsBegan = r.now()
}

func (r *recorder) endFaults() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.FaultsEnded = r.now()
	return r.history.FaultsEnded
}

// report records the first few errors that no fault may cause. It ignores nil.
func (r *recorder) report(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && len(r.history.Errors) < 10 {
		r.history.Errors = append(r.history.Errors, err.Error())
	}
}

// sending records a record whose outcome is unknown so far, and returns its number for acked.
func (r *recorder) sending(producer int, value string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Appends = append(r.history.Appends, check.Append{Client: producer, Value: value, Called: r.now()})
	return len(r.history.Appends) - 1
}

func (r *recorder) acked(n int, record *kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, p := &r.history.Appends[n], &r.progress[record.Partition]
	a.Outcome, a.Returned, a.Log.Shard, a.Offset = check.Acked, r.now(), uint32(record.Partition), uint64(record.Offset)
	p.lastSent, p.end = max(p.lastSent, a.Called), max(p.end, record.Offset+1)
}

// assigned begins a member's ownership of a partition, and returns its number for delivered.
func (r *recorder) assigned(partition int32) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Reads = append(r.history.Reads, check.Read{Log: check.Log{Shard: uint32(partition)}})
	return len(r.history.Reads) - 1
}

func (r *recorder) delivered(n int, record *kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	read := &r.history.Reads[n]
	read.Records = append(read.Records, check.Record{Offset: uint64(record.Offset), Value: string(record.Value)})
}

func (r *recorder) committed(c kafkacheck.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Commits = append(r.history.Commits, c)
	if c.Acked {
		r.progress[c.Partition].committed = true
	}
}

func (r *recorder) observed(at kafkacheck.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Positions = append(r.history.Positions, at)
	p := &r.progress[at.Partition]
	p.position = max(p.position, at.Offset)
}
