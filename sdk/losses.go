package sdk

import (
	"errors"
	"fmt"
	"sync"
)

// losses remembers records that a client's producers did not deliver, until a Flush or Close
// reports them. The zero value is ready to use. No other lock is taken while mu is held.
type losses struct {
	mu       sync.Mutex
	failures map[*Producer]error // the first failure of a record that has no callback
	records  int                 // dropped by Client.Close
	inDoubt  bool                // some of the dropped records may have been stored
}

// failed records the failure of a record that has no callback.
func (s *losses) failed(p *Producer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failures == nil {
		s.failures = map[*Producer]error{}
	}
	if s.failures[p] == nil {
		s.failures[p] = err
	}
}

// takeFailure returns and forgets a producer's first unreported failure.
func (s *losses) takeFailure(p *Producer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.failures[p]
	delete(s.failures, p)
	return err
}

// dropped counts records that were abandoned because the client was closed.
func (s *losses) dropped(records int, inDoubt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records, s.inDoubt = s.records+records, s.inDoubt || inDoubt
}

// take returns the error of [Client.Close]. The producers' failures stay, because a
// [Producer.Close] that follows must report them too.
func (s *losses) take() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	if s.records > 0 {
		count := fmt.Sprintf("%d records", s.records)
		if s.records == 1 {
			count = "1 record"
		}
		e := &Error{Op: "close client", Applied: AppliedNo, Err: fmt.Errorf(
			"dropped %s that the server had not acknowledged in time; to wait longer, raise Options.CloseTimeout: %w", count, ErrClosed)}
		if s.inDoubt {
			e.Applied = AppliedUnknown
		}
		errs = append(errs, e)
	}
	for _, err := range s.failures {
		if !errors.Is(err, ErrClosed) { // otherwise it is among the dropped records
			errs = append(errs, err)
		}
	}
	s.records, s.inDoubt = 0, false
	return errors.Join(errs...)
}

// unacknowledged returns how many records the lane holds, and whether any of them may have
// been stored.
func (l *lane) unacknowledged() (records int, inDoubt bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.queue {
		inDoubt = inDoubt || c.doubt
	}
	return int(l.accepted - l.finished), inDoubt
}
