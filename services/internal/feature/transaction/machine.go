package transaction

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// mutation switches one rule off, to show that the simulator notices.
type mutation uint8

const (
	beginBeforeFinished mutation = iota + 1
	keepEpoch
	trustEarlierLineage
	commitUnknown
	ignoreLostRecords
	decideBeforeArchive
)

// errNotArchived says that the participants must be archived before the commit.
var errNotArchived = errors.New("the records of the transaction are not archived")

// machine decides the transactions of one partition. Its results may be shown once its changes are durable.
type machine struct {
	table
	newID    func() int64
	maxEpoch int16
	mutation mutation
}

func newMachine(t table, newID func() int64) *machine {
	return &machine{table: t, newID: newID, maxEpoch: math.MaxInt16 - 1}
}

func (m *machine) now() entry.Stamp {
	return entry.Stamp{Lineage: uint64(m.lineage), Generation: m.clock}
}

func (m *machine) advance() entry.Stamp {
	m.clock++
	return m.now()
}

// find returns a copy of the caller's state. It reports whether the caller has the previous producer.
func (m *machine) find(c Caller) (s State, previous bool, err error) {
	held := m.states[c.Name]
	if held == nil {
		return s, false, meta.Errorf(ErrForgotten,
			"the producer of transactional id %s is not known: it has expired, or the cluster was restored; start a new producer", c.Name)
	}
	if held.Lineage != m.lineage && m.mutation != trustEarlierLineage {
		return s, false, meta.Errorf(ErrUnknownProducer,
			"the producer of transactional id %s is not known since a restore or an abandon: start a new producer", c.Name)
	}
	if err := c.Guard(held); err != nil {
		return s, false, err
	}
	previous = c.Producer != held.Producer
	if previous && (held.Cause == "" || c.Producer != held.Previous) {
		return s, false, meta.Errorf(meta.ErrProducerFence, "transactional id %s has a later producer: stop this one", c.Name)
	}
	return *held, previous, nil
}

// errEnded is the error for the previous producer of a state.
func errEnded(s *State) error {
	if why := s.Cause.forced(); why != "" {
		return meta.Errorf(meta.ErrProducerFence, "the transaction of %s was aborted, because %s", s.Name, why)
	}
	return meta.Errorf(meta.ErrProducerFence, "the transaction of %s in epoch %d has ended", s.Name, s.Previous.Epoch)
}

// renew gives a state its next producer.
func (m *machine) renew(s *State, why cause) {
	s.Previous, s.Cause = s.Producer, why
	switch {
	case s.Lineage != m.lineage || s.Producer.Epoch >= m.maxEpoch: // A lost part of the log may have had higher epochs.
		s.Producer, s.Lineage = participant.Producer{ID: m.newID()}, m.lineage
	case m.mutation != keepEpoch:
		s.Producer.Epoch++
	}
}

func (m *machine) decide(s *State, commit bool) {
	s.Last.Phase, s.Last.Decided = Aborting, m.advance()
	if commit {
		s.Last.Phase = Committing
	}
}

// initialize gives an id a new producer, and aborts its open transaction.
func (m *machine) initialize(r Init) (err error) {
	m.forgetIdle()
	s, repeated := State{Name: r.Name, Last: Transaction{Phase: Empty}}, false
	switch held := m.states[r.Name]; {
	case held == nil:
		m.makeRoomForID(&s, r.Guard)
	case r.Renew:
		s, repeated, err = m.find(r.Caller)
	default:
		s, err = *held, r.Guard(held)
	}
	if err != nil || repeated && s.Cause == byInit {
		return err
	}
	if err := m.admit(&s); err != nil {
		return err
	}
	if s.Last.Phase == Open {
		m.decide(&s, false)
	}
	m.finishAgain(&s)
	m.renew(&s, "")
	if r.Renew {
		s.Previous, s.Cause = r.Producer, byInit
	}
	s.Settings = r.Settings
	m.store(&s)
	return nil
}

func byShard(a, b Participant) int {
	return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Shard, b.Shard))
}

func needSameRights(a, b Participant) bool {
	return a.Stream == b.Stream && a.Appends == b.Appends && a.Consumes == b.Consumes
}

// join returns the marker with which the shards of a request may begin the caller's transaction.
func (m *machine) join(r Join) (begin participant.Marker, _ error) {
	s, previous, err := m.find(r.Caller)
	t := &s.Last
	switch {
	case err != nil:
		return begin, err
	case previous:
		return begin, errEnded(&s)
	case t.Phase == Open:
	case r.Verify:
		return begin, meta.Errorf(ErrState, "transactional id %s has no open transaction", r.Name)
	case t.Phase.finishing() && m.mutation != beginBeforeFinished:
		return begin, ErrFinishing
	default:
		if len(t.Participants) > 0 {
			s.Earlier = slices.CompactFunc(slices.Clone(t.Participants), needSameRights)
		}
		*t = Transaction{Phase: Open, By: s.Producer, Began: m.time, Archive: s.Archive}
		s.Previous, s.Cause = participant.Producer{}, ""
	}
	before := *t
	t.Archive, t.Participants = t.Archive || r.Archive, slices.Clone(t.Participants)
	for _, p := range r.Participants {
		if err := m.add(&s, p, r.Verify); err != nil {
			return begin, err
		}
	}
	if opens := t.Number == (entry.Stamp{}); opens || t.Archive != before.Archive || !slices.Equal(t.Participants, before.Participants) {
		s.Earlier = slices.DeleteFunc(slices.Clone(s.Earlier), func(p Participant) bool {
			i, _ := slices.BinarySearchFunc(t.Participants, Participant{Stream: p.Stream}, byShard)
			return i < len(t.Participants) && needSameRights(p, t.Participants[i])
		})
		if err := m.admit(&s); err != nil {
			return begin, err
		}
		if opens {
			t.Number = m.advance()
		}
		m.store(&s)
	}
	return participant.Marker{Op: participant.Begin, Producer: t.By, Number: t.Number, At: m.now()}, nil
}

// add adds a participant to a copy of a state. The older protocol does not announce the shards of positions.
func (m *machine) add(s *State, p Participant, verify bool) error {
	t := &s.Last
	i, found := slices.BinarySearchFunc(t.Participants, p, byShard)
	switch {
	case verify && p.Appends && (!found || !t.Participants[i].Appends):
		return meta.Errorf(ErrState, "shard %d of stream %s was not added to the transaction of %s", p.Shard, p.Stream, s.Name)
	case !found && len(t.Participants)*128 > maxStateBytes:
		return errTooLarge(s)
	case !found:
		t.Participants = slices.Insert(t.Participants, i, p)
		return nil
	}
	held := &t.Participants[i]
	if p.Lineage != 0 && held.Lineage != 0 && p.Lineage != held.Lineage && m.mutation != ignoreLostRecords && m.abort(s.Name, byLoss) {
		return errEnded(m.states[s.Name])
	}
	held.Lineage, held.Appends, held.Consumes = cmp.Or(held.Lineage, p.Lineage), held.Appends || p.Appends, held.Consumes || p.Consumes
	return nil
}

// end decides the caller's transaction, or recognizes the repetition of such a request.
func (m *machine) end(r End) error {
	s, previous, err := m.find(r.Caller)
	t, why := &s.Last, byAbort
	if r.Commit {
		why = byCommit
	}
	switch {
	case err != nil:
		return err
	case previous && r.Renew && (s.Cause == why || !r.Commit && s.Cause.forced() != ""):
		return nil
	case previous && (s.Cause == byCommit || s.Cause == byAbort):
		return meta.Errorf(ErrState, "the transaction of %s has already ended with its %s", r.Name, s.Cause)
	case previous:
		return errEnded(&s)
	case t.Phase == Open:
		if r.Commit && t.Archive && !slices.Equal(t.Participants, r.archived) && m.mutation != decideBeforeArchive {
			return errNotArchived
		}
		m.decide(&s, r.Commit)
	case t.Phase != Empty && t.By == r.Producer && t.Phase.commits() == r.Commit && !r.Renew:
		return nil
	case !r.Renew, r.Commit && r.RefuseEmpty, r.Commit && t.Phase != Empty && t.By == r.Producer && !t.Phase.commits():
		return meta.Errorf(ErrState, "transactional id %s has no open transaction", r.Name)
	}
	if r.Renew { // The client cannot know whether a failed append has opened a transaction, or still will.
		m.renew(&s, why)
	}
	m.store(&s)
	return nil
}

// abort aborts the open transaction of an id without its producer, and reports whether there was one.
func (m *machine) abort(name Name, why cause) bool {
	held := m.states[name]
	if held == nil || held.Last.Phase != Open {
		return false
	}
	s := *held
	m.decide(&s, false)
	if s.Lineage == m.lineage { // Otherwise the producer stays fenced.
		m.renew(&s, why)
	}
	m.store(&s)
	return true
}

// abandon aborts the open transactions in which a shard takes part.
func (m *machine) abandon(id meta.ShardID) {
	for _, s := range m.unfinished() {
		if s.participant(id) != nil {
			m.abort(s.Name, byLoss)
		}
	}
}

// participant returns nil if a shard does not take part in the last transaction.
func (s *State) participant(id meta.ShardID) *Participant {
	i, found := slices.BinarySearchFunc(s.Last.Participants, Participant{Stream: id.Stream.Name, Incarnation: id.Incarnation, Shard: id.Shard}, byShard)
	if !found || s.Namespace != id.Stream.Namespace {
		return nil
	}
	return &s.Last.Participants[i]
}

// finish notes that all participants have the end marker of a transaction.
func (m *machine) finish(number entry.Stamp) {
	held := m.byNumber[number]
	if held == nil || !held.Last.Phase.finishing() {
		return
	}
	s := *held
	s.Last.Phase, s.Last.Finished = Aborted, m.lineage
	if len(s.Last.Participants) > 0 {
		s.Earlier = nil
	}
	if held.Last.Phase.commits() {
		s.Last.Phase = Committed
	}
	m.store(&s)
}

// resolve returns the end marker for a transaction that is open in a shard, or false if the shard is to wait.
// The begin marker has the shard's present lineage.
func (m *machine) resolve(id meta.ShardID, begin participant.Marker) (participant.Marker, bool) {
	if s := m.byNumber[begin.Number]; s != nil && s.Last.By == begin.Producer && s.participant(id) != nil {
		if known := s.participant(id).Lineage; known != 0 && known < begin.Lineage {
			m.abort(s.Name, byLoss)
		}
		return s.Last.endMarker(), !s.Last.Phase.Unfinished()
	}
	// Either the shard has the end marker by now, or a restore or an abandon has lost a part of a log.
	end := participant.Marker{Op: participant.Abort, Producer: begin.Producer, Number: begin.Number, At: m.now()}
	if m.mutation == commitUnknown {
		end.Op = participant.Commit
	}
	return end, true
}
