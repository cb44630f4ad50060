package ordinary

import (
	"fmt"
	"hash/maphash"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ledger summarizes a set of records. The order in which they are added does not matter.
type ledger struct {
	seed       maphash.Seed
	partitions []summary
	records    int
	bytes      int // Of keys and values.
}

// summary is the part of a ledger for one partition.
type summary struct {
	records  int64
	checksum uint64
}

func newLedger(seed maphash.Seed, partitions int) *ledger {
	return &ledger{seed: seed, partitions: make([]summary, partitions)}
}

func (l *ledger) add(r *kgo.Record) {
	parts := [3]uint64{uint64(r.Offset), maphash.Bytes(l.seed, r.Key), maphash.Bytes(l.seed, r.Value)}
	p := &l.partitions[r.Partition]
	p.records++
	p.checksum += maphash.Comparable(l.seed, parts)
	l.records++
	l.bytes += len(r.Key) + len(r.Value)
}

// addRead adds a record that a reader got. It must have the next offset of its partition.
func (l *ledger) addRead(r *kgo.Record) error {
	if next := l.partitions[r.Partition].records; r.Offset != next {
		return fmt.Errorf("partition %d: read offset %d, want %d", r.Partition, r.Offset, next)
	}
	l.add(r)
	return nil
}

// checkRead returns an error unless a reader got exactly the acknowledged records in l.
func (l *ledger) checkRead(read *ledger) error {
	for i, want := range l.partitions {
		got := read.partitions[i]
		if got.records != want.records {
			return fmt.Errorf("partition %d: %d records were read, but %d were acknowledged", i, got.records, want.records)
		}
		if got.checksum != want.checksum {
			return fmt.Errorf("partition %d: the records that were read differ from those that were acknowledged", i)
		}
	}
	return nil
}

// checkEnds returns an error unless each partition ends after its acknowledged records. A reader
// stops when it has enough records, so it would not see one that is repeated at the end.
func (l *ledger) checkEnds(ends []int64) error {
	for i, want := range l.partitions {
		if ends[i] != want.records {
			return fmt.Errorf("partition %d: the next offset is %d, but %d records were acknowledged", i, ends[i], want.records)
		}
	}
	return nil
}
