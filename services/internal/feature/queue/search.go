package queue

import (
	"bytes"
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file finds records by their content. It needs no queue, and wakes no shard.

// searchTime is how long one call of a search or a list goes on reading.
const searchTime = time.Second

// Search selects records or jobs.
type Search struct {
	Key []byte // If it is not empty, no other key is selected.

	// For [OpSearch].
	Filter       string
	Since, Until meta.Micros // The range of append times. Until may be 0 for no end.

	// For [OpJobs]: also select the jobs that wait only for a worker or for their own time.
	All bool
}

func (s *Search) selectsKey(r *Record) bool { return len(s.Key) == 0 || bytes.Equal(s.Key, r.Key) }

// Find returns the first record of a shard that a search selects from an offset on, without its value, or nil.
func (s *Service) Find(ctx context.Context, q Ref, id meta.ShardID, from meta.Offset, search Search) (*Record, error) {
	for from != meta.MaxOffset {
		reply, err := s.host.Route(ctx, Call{Op: OpSearch, Queue: q, Shard: id, From: from, Search: search})
		if err != nil {
			return nil, err
		}
		if len(reply.Letters) > 0 {
			return &reply.Letters[0].Record, nil
		}
		from = reply.Next
	}
	return nil, nil
}

// HasOlder reports whether a shard retains an offset that was appended before a time, even if its record is hidden.
func (s *Service) HasOlder(ctx context.Context, q Ref, id meta.ShardID, t meta.Micros) (bool, error) {
	found, err := s.Find(ctx, q, id, 0, Search{Until: t})
	return found != nil, err
}

// onlyAge reports whether a search is that of [Service.HasOlder].
func (s *Search) onlyAge() bool {
	return s.Until != 0 && s.Since == 0 && len(s.Key) == 0 && s.Filter == ""
}

// search implements [OpSearch]. Next is [meta.MaxOffset] if the search is over.
func (s *Service) search(ctx context.Context, c *Call) (Reply, error) {
	filter, err := ParseFilter(c.Search.Filter)
	if err != nil {
		return Reply{}, err
	}
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return Reply{}, err
	}
	reserved, err := budget.Reserve(ctx, budget.Local, ResponseMemory)
	if err != nil {
		return Reply{}, err
	}
	defer reserved.Keep(0)
	next, end := max(c.From, st.Start), st.Tail-st.Unstable
	if c.From == 0 && c.Search.Since != 0 && next < end {
		if next, err = s.host.FindTime(ctx, c.Shard, c.Search.Since); err != nil {
			return Reply{}, err
		}
	}
	if c.From == 0 && c.Search.onlyAge() && next < end {
		return s.searchAge(ctx, c, next)
	}
	size := 1 // Many searches end at their first record.
	for began := time.Now(); next < end; size = min(size<<10, pageBytes) {
		p, err := s.read(ctx, c.Queue, c.Shard, next, size)
		if isTrimmed(err) {
			return Reply{Next: next + 1}, nil
		}
		if err != nil {
			return Reply{}, err
		}
		for _, letter := range p.letters {
			if c.Search.Until != 0 && letter.AppendTime >= c.Search.Until {
				return Reply{Next: meta.MaxOffset}, nil
			}
			if c.Search.selectsKey(&letter.Record) && filter.Matches(letter.Headers) {
				letter.Value = nil
				return Reply{Letters: []Letter{letter}}, nil
			}
		}
		next = p.next
		if time.Since(began) >= searchTime {
			return Reply{Next: next}, nil
		}
	}
	return Reply{Next: meta.MaxOffset}, nil
}

// searchAge answers [Service.HasOlder] with an empty record at the shard's start, or with none.
func (s *Service) searchAge(ctx context.Context, c *Call, start meta.Offset) (Reply, error) {
	newer, err := s.host.FindTime(ctx, c.Shard, c.Search.Until)
	if err != nil {
		return Reply{}, err
	}
	if newer <= start {
		return Reply{Next: meta.MaxOffset}, nil
	}
	oldest := Letter{ID: start}
	oldest.Offset = int64(start)
	return Reply{Letters: []Letter{oldest}}, nil
}
