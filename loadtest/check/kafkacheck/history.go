package kafkacheck

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/check"
)

// NoPosition is the offset that Kafka reports for a partition without a commit.
const NoPosition = -1

// History is what the clients of one topic and one group saw. All times count from one moment.
// A check.Log in it has only its Shard set, which is the partition.
type History struct {
	FaultsBegan, FaultsEnded time.Duration

	Appends   []check.Append // In the order in which each producer sent them.
	Reads     []check.Read   // One for each time that a member owned a partition.
	Commits   []Commit
	Positions []Position
	Errors    []string // Errors that no fault may cause.

	Ownerships []*Ownership // Of a second group, which uses KIP-848. There may be none.
}

// Ownership is the time for which a member had a partition, and what it read.
type Ownership struct {
	check.Read
	Client            string
	Assigned, Revoked time.Duration // Revoked is 0 unless the member gave the partition up itself.
}

// Commit is a member's attempt to commit an offset of one partition. One that was not acknowledged
// may have been stored, also after it returned.
type Commit struct {
	Partition        uint32
	Offset           int64
	Acked            bool
	Called, Returned time.Duration
}

// Position is one answer to OffsetFetch for one partition.
type Position struct {
	Partition        uint32
	Offset           int64
	Called, Returned time.Duration
}

// Summary says how much the clients did.
func (h *History) Summary() string {
	delivered, acked := 0, 0
	for _, r := range h.Reads {
		delivered += len(r.Records)
	}
	for _, c := range h.Commits {
		if c.Acked {
			acked++
		}
	}
	return fmt.Sprintf("%d records produced, %d delivered, %d of %d commits acknowledged, %d positions read, %d assignments by KIP-848",
		len(h.Appends), delivered, acked, len(h.Commits), len(h.Positions), len(h.Ownerships))
}
