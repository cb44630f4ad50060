package queue

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// This file finds the letters of dying records that are stored already: by an earlier lane that ended before it
// marked them done, or by an append whose answer was lost. A letter that it misses is stored a second time.

const (
	// Each shard appends one page of letters at a time, so those of its dying records are among the newest.
	// A search ends after so many letters or bytes.
	searchLetters, searchBytes = 16 * MaxRecords, 16 * pageBytes
	// searchAttempts bounds the failed searches, so that an unreadable letter does not hold up new ones for good.
	searchAttempts = 20
)

// A letterSearch belongs to the goroutine of [lane.storeLetters].
type letterSearch struct {
	lane     *lane
	attempts int // How many searches may still fail. It is 0 while no search is needed.
}

// suspect says that dying records may have letters. It does nothing for redriven records: the letter that is
// found could be the one that their redrive is about to remove.
func (s *letterSearch) suspect() {
	if !s.lane.id.Stream.Internal() {
		s.attempts = searchAttempts
	}
}

// stored returns those of the letters that need no append. Once there are none, it searches no more.
func (s *letterSearch) stored(ctx context.Context, letters []Letter) (appendedLetters, error) {
	if s.attempts == 0 || len(letters) == 0 {
		return appendedLetters{}, nil
	}
	found, err := s.lane.service.findLetters(ctx, s.lane.queue, letters)
	if len(found.offsets) > 0 {
		return found, nil
	}
	if err == nil || isGone(err) {
		s.attempts = 0
		return found, nil
	}
	s.attempts--
	return found, err
}

// original identifies the record of a letter. After a restore, another record can have the same offset.
type original struct {
	shard      uint32
	offset     int64
	appendTime meta.Micros
}

func (l *Letter) original() original { return original{l.Shard, l.Offset, l.AppendTime} }

// findLetters searches a queue's dead letters from the newest one back, in ranges that double in length.
// With an error, it returns what it has found so far.
func (s *Service) findLetters(ctx context.Context, q Ref, letters []Letter) (found appendedLetters, err error) {
	if found.shard, err = s.host.DeadLetters(ctx, q, false); err != nil {
		return found, err
	}
	status, err := Ask(ctx, s.host.Route, q, found.shard, StatusRequest{})
	if err != nil {
		return found, err
	}
	missing := map[original]bool{}
	for i := range letters {
		missing[letters[i].original()] = true
	}
	tail := status.Result.Tail
	oldest := max(status.Result.Position, tail-min(tail, searchLetters))
	space := searchBytes
	for until := tail; until > oldest; {
		first := until - min(until-oldest, tail-until+1)
		for from := first; from < until; {
			if len(missing) == 0 || space <= 0 {
				return found, nil
			}
			reply, err := Ask(ctx, s.host.Route, q, found.shard, ListLettersRequest{From: from, Until: until, Limit: MaxRecords})
			if err != nil {
				return found, err
			}
			listed := reply.Result
			if listed.Next <= from { // The shard has lost the queue or its newest letters meanwhile.
				return found, nil
			}
			for i := range listed.Letters {
				letter := &listed.Letters[i]
				space -= letter.Size()
				if missing[letter.original()] {
					delete(missing, letter.original())
					found.offsets = append(found.offsets, meta.Offset(letter.Offset))
				}
			}
			from = listed.Next
		}
		until = first
	}
	return found, nil
}
