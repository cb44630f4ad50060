package kafkacheck

import (
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/loadtest/check"
)

// Check returns the violations in a history, or nil. Element i of stored has all records of
// partition i, read after the clients ended. Each rule reports its first violation in a partition.
func Check(h *History, stored [][]check.Record) error {
	var problems []error
	for _, text := range h.Errors {
		problems = append(problems, errors.New(text))
	}
	records := check.History{Appends: h.Appends, Reads: slices.Clone(h.Reads)}
	for _, o := range h.Ownerships {
		records.Reads = append(records.Reads, o.Read)
	}
	for i, all := range stored {
		records.Reads = append(records.Reads, check.Read{Log: check.Log{Shard: uint32(i)}, Records: all, Final: true})
	}
	for _, example := range check.Check(&records).Examples {
		problems = append(problems, errors.New(example))
	}
	for i, all := range stored {
		p := partitionOf(h, uint32(i), len(all))
		for _, err := range []error{p.delivered(), p.commitsAdvance(), p.positionsCommitted(), p.positionsAdvance(), p.progress(), p.owners()} {
			if err != nil {
				problems = append(problems, fmt.Errorf("partition %d: %w", i, err))
			}
		}
	}
	return errors.Join(problems...)
}

// partition is the part of a history that concerns one partition.
type partition struct {
	History
	end int64 // The number of stored records.
}

func partitionOf(h *History, n uint32, end int) *partition {
	return &partition{end: int64(end), History: History{
		FaultsBegan: h.FaultsBegan,
		FaultsEnded: h.FaultsEnded,
		Appends:     filter(h.Appends, func(a check.Append) bool { return a.Outcome == check.Acked && a.Log.Shard == n }),
		Reads:       filter(h.Reads, func(r check.Read) bool { return r.Log.Shard == n }),
		Ownerships:  filter(h.Ownerships, func(o *Ownership) bool { return o.Log.Shard == n }),
		Commits:     filter(h.Commits, func(c Commit) bool { return c.Partition == n }),
		Positions:   filter(h.Positions, func(p Position) bool { return p.Partition == n }),
	}}
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

func (p *partition) delivered() error {
	seen := map[int64]bool{}
	for _, read := range p.Reads {
		for _, r := range read.Records {
			seen[int64(r.Offset)] = true
		}
	}
	for offset := range p.end {
		if !seen[offset] {
			return fmt.Errorf("offset %d was delivered to no member", offset)
		}
	}
	return nil
}

// owners checks the group that uses KIP-848.
func (p *partition) owners() error {
	if len(p.Ownerships) == 0 {
		return nil
	}
	group := partition{end: p.end}
	for _, o := range p.Ownerships {
		group.Reads = append(group.Reads, o.Read)
		for _, later := range p.Ownerships {
			if o.Assigned < later.Assigned && later.Assigned < o.Revoked {
				return fmt.Errorf("%s got the partition at %v, and %s had it until %v", later.Client, later.Assigned, o.Client, o.Revoked)
			}
		}
	}
	return group.delivered()
}

// commitsAdvance finds a member that began at an old position, or that committed after it had lost
// the partition.
func (p *partition) commitsAdvance() error {
	for _, later := range p.Commits {
		for _, c := range p.Commits {
			if c.Acked && later.Acked && c.Returned < later.Called && later.Offset < c.Offset {
				return fmt.Errorf("the commit of %d at %v was accepted after the commit of %d at %v", later.Offset, later.Called, c.Offset, c.Returned)
			}
		}
	}
	return nil
}

func (p *partition) positionsCommitted() error {
	for _, at := range p.Positions {
		sent := at.Offset == NoPosition
		for _, c := range p.Commits {
			if c.Acked && c.Returned < at.Called && at.Offset < c.Offset {
				return fmt.Errorf("the position was %d at %v, below the commit of %d that was acknowledged at %v", at.Offset, at.Called, c.Offset, c.Returned)
			}
			sent = sent || c.Offset == at.Offset && c.Called <= at.Returned
		}
		if !sent {
			return fmt.Errorf("the position was %d at %v, which no member had committed", at.Offset, at.Returned)
		}
	}
	return nil
}

func (p *partition) positionsAdvance() error {
	for _, later := range p.Positions {
		for _, at := range p.Positions {
			if at.Returned >= later.Called || at.Offset <= later.Offset {
				continue
			}
			explains := func(c Commit) bool { return c.Offset == later.Offset && (!c.Acked || c.Returned >= at.Called) }
			if !slices.ContainsFunc(p.Commits, explains) {
				return fmt.Errorf("the position went back from %d at %v to %d at %v", at.Offset, at.Returned, later.Offset, later.Called)
			}
		}
	}
	return nil
}

func (p *partition) progress() error {
	switch {
	case !slices.ContainsFunc(p.Commits, func(c Commit) bool { return c.Acked && c.Returned <= p.FaultsBegan }):
		return errors.New("no commit was acknowledged before the faults")
	case !slices.ContainsFunc(p.Appends, func(a check.Append) bool { return a.Called >= p.FaultsEnded }):
		return errors.New("no record that was sent after the faults was acknowledged")
	case !slices.ContainsFunc(p.Positions, func(at Position) bool { return at.Offset == p.end }):
		return fmt.Errorf("the position did not reach the end, which is %d", p.end)
	}
	return nil
}
