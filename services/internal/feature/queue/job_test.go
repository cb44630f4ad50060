package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// stepper is a machine with its log, for tests that go step by step.
type stepper struct {
	*machine
	state State
	now   meta.Micros
}

func newStepper(settings Settings) *stepper {
	s := &stepper{now: 1e15, state: State{Term: Term{Incarnation: 1}}}
	s.state.Position = replica.Position{Group: "g", Queue: &replica.Queue{Settings: settings.stored()}}
	s.elect()
	return s
}

func (s *stepper) elect() {
	s.machine = newMachine(s.now, s.state, 0, mutations{})
}

func (s *stepper) commit() {
	if p := s.flush(); p != nil {
		s.state.Position = s.state.Position.WithProgress(p, s.state.Start, s.state.Tail, s.now)
		s.committed(s.now)
	}
}

// add appends a record, and lets the machine read it.
func (s *stepper) add(due meta.Micros) entry.Due {
	s.state.Tail++
	s.peek(s.now, s.state.Tail)
	s.admit(s.now, 0, due, s.now)
	return entry.Due{Time: due, Offset: s.state.Tail - 1}
}

func TestDyingJobStaysDeadWhenAttemptsAreRaised(t *testing.T) {
	s := newStepper(Settings{MaxAttempts: 1})
	d := s.add(0)
	s.settle(s.now, s.lease(s.now), &Settlement{Action: Nack})
	s.commit()
	s.configure(Settings{MaxAttempts: 3}.stored())
	s.commit()
	if state := s.describe(s.now, &s.state, d).State; state != JobDead {
		t.Errorf("state while the dead letter is being stored = %d, want %d", state, JobDead)
	}
}

func TestCancellationsAreDroppedAfterTheirDueTime(t *testing.T) {
	s := newStepper(Settings{})
	s.add(s.now + micros(300*24*time.Hour))
	for range 50 {
		for range 100 {
			s.cancel(s.now, s.add(s.now+micros(time.Minute)))
		}
		s.commit()
		s.now += micros(time.Hour)
		s.peek(s.now, s.state.Tail)
	}
	if n := len(s.state.Position.Queue.Jobs.Cancelled); n > 1100 {
		t.Errorf("the state has %d cancellations, want only the last 1000 and those that were not due", n)
	}
}

func TestCrowdedShardReachesPostponedJobsOfAnEarlierLeader(t *testing.T) {
	s := newStepper(Settings{})
	postpone := func(d time.Duration) {
		s.add(0)
		s.settle(s.now, s.lease(s.now), &Settlement{Action: Postpone, Duration: d})
	}
	for range crowdedLimit {
		postpone(MaxDelay)
	}
	postpone(time.Second)
	s.commit()
	s.elect()
	s.crowded = true
	if offset, ok := s.peek(s.now+micros(time.Minute), s.state.Tail); !ok || offset != crowdedLimit {
		t.Errorf("peek = %d, %t, want the job at offset %d, which is due", offset, ok, crowdedLimit)
	}
}

func TestPostponedJobsTakeTurnsWithNewOnes(t *testing.T) {
	s := newStepper(Settings{})
	s.state.Tail = 10
	var order []meta.Offset
	for range 6 {
		offset, _ := s.peek(s.now, s.state.Tail)
		s.settle(s.now, s.lease(s.now), &Settlement{Action: Postpone})
		s.commit()
		order = append(order, offset)
	}
	if want := []meta.Offset{0, 0, 1, 0, 2, 1}; !slices.Equal(order, want) {
		t.Errorf("the deliveries are %v, want %v", order, want)
	}
}

func TestANewLeaderRepeatsTheAnswerToAnAck(t *testing.T) {
	s := newStepper(Settings{})
	s.add(0)
	r := s.lease(s.now)
	s.settle(s.now, r, &Settlement{Action: Ack})
	s.commit()
	s.state.Epoch++
	s.elect()
	for _, action := range []Action{Ack, Nack, Extend} {
		if _, ok := s.settle(s.now, r, &Settlement{Action: action}); ok != (action == Ack) {
			t.Errorf("action %d is accepted: %t, want only the ack accepted", action, ok)
		}
	}
}

func TestANewLeaderRefusesTheLateAckOfACancelledJob(t *testing.T) {
	s := newStepper(Settings{})
	d := s.add(0)
	r := s.lease(s.now)
	s.now += micros(time.Hour)
	s.tick(s.now)
	s.commit()
	s.cancel(s.now, d)
	s.commit()
	s.state.Epoch++
	s.elect()
	if _, ok := s.settle(s.now, r, &Settlement{Action: Ack}); ok {
		t.Error("the ack of an expired lease is accepted, although its job was cancelled")
	}
}

func TestPostponedJobsTakeTurnsWithDueOnes(t *testing.T) {
	const postponed = 5
	s := newStepper(Settings{})
	for range postponed {
		s.add(0)
		s.settle(s.now, s.lease(s.now), &Settlement{Action: Postpone, Duration: time.Second})
	}
	for range 4000 {
		s.add(s.now + micros(time.Minute))
	}
	s.commit()
	s.now += micros(time.Hour)
	s.tick(s.now)
	var turns []int
	for n := 0; len(turns) < postponed; n++ {
		if offset, ok := s.peek(s.now, s.state.Tail); !ok {
			t.Fatal("no job is available")
		} else if offset < postponed {
			turns = append(turns, n)
		}
		s.settle(s.now, s.lease(s.now), &Settlement{Action: Ack})
		s.commit()
	}
	if slices.Max(turns) > 2*postponed {
		t.Errorf("the postponed jobs are the deliveries %v, want every second one", turns)
	}
}

func TestPostponedJobNoLongerRunsAlone(t *testing.T) {
	s := newStepper(Settings{})
	s.add(0)
	for range 2 {
		s.lease(s.now)
		s.now += micros(time.Hour)
		s.tick(s.now)
		s.commit()
	}
	s.settle(s.now, s.lease(s.now), &Settlement{Action: Postpone})
	s.commit()
	if s.alone(0) {
		t.Error("the job must still run alone, although its last worker has survived it")
	}
}
