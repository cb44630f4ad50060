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

	// For [Service.Find].
	Filter       string
	Since, Until meta.Micros // The range of append times. Until may be 0 for no end.

	// For [Service.Jobs]: also select the jobs that wait only for a worker or for their own time.
	All bool
}

func (s *Search) selectsKey(r *Record) bool { return len(s.Key) == 0 || bytes.Equal(s.Key, r.Key) }

// Find returns the first record of a shard that a search selects from an offset on, without its value, or nil.
func (s *Service) Find(ctx context.Context, q Ref, id meta.ShardID, from meta.Offset, search Search) (*Record, error) {
	for from != meta.MaxOffset {
		reply, err := Ask(ctx, s.host.Route, q, id, SearchRequest{From: from, Search: search})
		if err != nil {
			return nil, err
		}
		if found := reply.Result.Found; found != nil {
			return &found.Record, nil
		}
		from = reply.Result.Next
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

// search implements [SearchRequest].
func (s *Service) search(ctx context.Context, c *Call, r SearchRequest) (SearchResult, error) {
	filter, err := ParseFilter(r.Search.Filter)
	if err != nil {
		return SearchResult{}, err
	}
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return SearchResult{}, err
	}
	reserved, err := budget.Reserve(ctx, budget.Local, ResponseMemory)
	if err != nil {
		return SearchResult{}, err
	}
	defer reserved.Keep(0)
	next, end := max(r.From, st.Start), st.Tail-st.Unstable
	if r.From == 0 && r.Search.Since != 0 && next < end {
		if next, err = s.host.FindTime(ctx, c.Shard, r.Search.Since); err != nil {
			return SearchResult{}, err
		}
	}
	if r.From == 0 && r.Search.onlyAge() && next < end {
		return s.searchAge(ctx, c.Shard, next, r.Search.Until)
	}
	size := 1 // Many searches end at their first record.
	for began := time.Now(); next < end; size = min(size<<10, pageBytes) {
		p, err := s.read(ctx, c.Queue, c.Shard, next, size)
		if isTrimmed(err) {
			return SearchResult{Next: next + 1}, nil
		}
		if err != nil {
			return SearchResult{}, err
		}
		for _, letter := range p.letters {
			if r.Search.Until != 0 && letter.AppendTime >= r.Search.Until {
				return SearchResult{Next: meta.MaxOffset}, nil
			}
			if r.Search.selectsKey(&letter.Record) && filter.Matches(letter.Headers) {
				letter.Value = nil
				return SearchResult{Found: new(letter)}, nil
			}
		}
		next = p.next
		if time.Since(began) >= searchTime {
			return SearchResult{Next: next}, nil
		}
	}
	return SearchResult{Next: meta.MaxOffset}, nil
}

// searchAge answers [Service.HasOlder] with an empty record at the shard's start, or with none.
func (s *Service) searchAge(ctx context.Context, id meta.ShardID, start meta.Offset, until meta.Micros) (SearchResult, error) {
	newer, err := s.host.FindTime(ctx, id, until)
	if err != nil {
		return SearchResult{}, err
	}
	if newer <= start {
		return SearchResult{Next: meta.MaxOffset}, nil
	}
	oldest := Letter{ID: start}
	oldest.Offset = int64(start)
	return SearchResult{Found: &oldest}, nil
}
