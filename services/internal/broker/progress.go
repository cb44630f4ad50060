package broker

import (
	"cmp"
	"fmt"
	"time"

	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// stuckAfter is how long an election, a commit or a write may take before status reports it. From then on,
	// clients that wait for an election get errors too.
	stuckAfter = quorumTimeout
	// failureCounts is for how long a failed election counts if no request begins another. The next one may succeed.
	failureCounts = 15 * time.Second
)

// candidacy is the time from a replica's first attempt to lead until it serves, or learns that another broker leads.
// It spans failed attempts, so that a shard that is elected again and again does not look new each time.
type candidacy struct {
	began, failed moment
	err           error // Of the last failed attempt.
}

// isCandidate reports whether a candidacy goes on. s.mu is held.
func (s *shard) isCandidate(now moment) bool {
	switch {
	case s.candidacy == nil || s.serving.Load():
		return false
	case s.attempt != nil:
		return true
	case s.awake != nil && s.awake.Electing():
		return true
	}
	return s.candidacy.err != nil && s.candidacy.failed.age(now) < failureCounts
}

// noteAttempt is called before an attempt to lead begins. s.mu is held.
func (s *shard) noteAttempt() {
	if now := s.b.moment(); !s.isCandidate(now) {
		s.candidacy = &candidacy{began: now}
	}
}

// noteAttemptEnded takes the result of that attempt. s.mu is held.
func (s *shard) noteAttemptEnded(err error) {
	if err == nil || elsewhere(err) {
		s.candidacy = nil
	} else if c := s.candidacy; c != nil {
		c.failed = s.b.moment()
		c.err = err
	}
}

// noteElection is called when the replica's role has changed, before s.serving is updated. s.mu is held.
func (s *shard) noteElection(st *replica.Status) {
	switch {
	case st.Serving && !s.serving.Load():
		s.candidacy = nil
		if s.others != nil {
			s.others.elected = s.b.moment()
		}
	case s.awake.Electing():
		s.noteAttempt()
	case s.attempt == nil:
		s.candidacy = nil
	}
}

// noteCommits is called after each step of a replicated shard. s.mu is held.
func (s *shard) noteCommits(advanced bool) {
	switch o := s.others; {
	case !s.serving.Load() || s.seen.LSN >= s.durable.Last():
		o.uncommitted = 0
	case advanced || o.uncommitted == 0:
		o.uncommitted = s.b.moment()
	}
}

// Progress is what the leader of a shard, or a candidate, knows about it.
type Progress struct {
	Followers []replica.Follower
	Stalled   string // Why the shard takes no appends; empty if it does, or will in a moment.
}

func (s *shard) progress() (p Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return p
	}
	now, newEpoch := s.b.moment(), false
	if s.isCandidate(now) {
		age := s.candidacy.began.age(now)
		newEpoch = age < stuckAfter
		if !newEpoch {
			p.Stalled = fmt.Sprintf("its election has not finished after %s", age.Round(time.Second))
			if err := s.candidacy.err; err != nil {
				p.Stalled += ": " + err.Error()
			}
		}
	} else if o := s.others; o != nil {
		newEpoch = o.elected != 0 && o.elected.age(now) < stuckAfter
		if age := cmp.Or(o.uncommitted, now).age(now); age >= stuckAfter {
			p.Stalled = fmt.Sprintf("entries wait for a quorum, and none was committed for %s", age.Round(time.Second))
		}
	}
	if s.awake == nil {
		return p
	}
	p.Followers = s.awake.Followers()
	for i := range p.Followers {
		if f := &p.Followers[i]; newEpoch && f.Joining && s.b.network != nil && s.b.network.Reaches(f.Member.Broker) {
			f.Fault = ""
		}
	}
	return p
}
