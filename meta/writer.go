package meta

import "fmt"

// StreamClosed says that a shard is closed and takes no more records.
type StreamClosed struct {
	Tail    Offset // The offset after the last record.
	Lineage Lineage
}

// Error implements error.
func (e *StreamClosed) Error() string {
	return fmt.Sprintf("the stream was closed at offset %d and takes no more records: append to another stream", e.Tail)
}

// WriterRule is a rule for appends that name a writer or a stream sequence.
type WriterRule uint8

// The ways to break the rules.
const (
	WriterStaleEpoch WriterRule = iota + 1 // The writer has a higher epoch.
	WriterGap                              // An earlier request is missing.
	WriterEpochStart                       // A new epoch does not start at sequence 0.
	WriterStreamSeq                        // The stream sequence is not greater than the last one.
)

// WriterRefused says that an append does not follow those that the shard has accepted. A writer is
// a producer that names itself and numbers its requests.
type WriterRefused struct {
	Reason   WriterRule
	Epoch    uint64 // The writer's current epoch.
	Expected uint64 // The writer's next sequence.
}

// Error implements error.
func (e *WriterRefused) Error() string {
	switch e.Reason {
	case WriterStaleEpoch:
		return fmt.Sprintf("the producer has written with the higher epoch %d: stop, or take over with epoch %d", e.Epoch, e.Epoch+1)
	case WriterGap:
		return fmt.Sprintf("an earlier request of the producer is missing: send sequence %d first", e.Expected)
	case WriterEpochStart:
		return "a producer's new epoch must start at sequence 0"
	}
	return "the stream sequence is not greater than that of an earlier append: send a greater one"
}
