package queue

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// simulation drives a machine through a seeded history of appends, gaps, trims, workers, lost
// entries and elections. The log is the replica's own fold. The checks use only what workers were
// told and what was stored.
type simulation struct {
	random    *rand.Rand
	mutations mutations
	settings  entry.QueueSettings
	now       meta.Micros

	state   State // What is committed.
	machine *machine
	entry   *entry.QueuePayload // Proposed and not committed.
	scan    *scan               // In progress.
	delays  bool                // Some records have a due time.
	skewed  bool                // The clocks of leaders differ, so due times have no exact order.
	answers []simAnswer         // Waiting for their tickets.

	records []simRecord
	leases  []*simLease // All that workers still remember, also those that have ended.
	granted []*simLease
	trace   []string
}

type simRecord struct {
	gap, letter   bool
	acked         bool        // An ack was answered.
	ackSent       bool        // An ack was accepted, and may or may not be stored.
	failures      uint16      // The highest attempt whose failure was answered.
	notBefore     meta.Micros // From the last answered nack.
	holder        *simLease
	key           uint64
	due, appended meta.Micros
	done, dying   bool // As the log says.
}

type simLease struct {
	Receipt
	until     meta.Micros
	settled   Action
	settledIn meta.Epoch
	length    meta.Micros // As of the last answered request.
	// unsure says that a request was not answered before an election, or that the lease had expired by then.
	unsure  bool
	waiting int // The requests that are not answered yet, including the receive.
}

type simAnswer struct {
	ticket ticket
	give   func()
}

type violation string

func (s *simulation) check(ok bool, format string, args ...any) {
	if !ok {
		panic(violation(fmt.Sprintf(format, args...)))
	}
}

// simulate runs one history, and returns its trace and the rule that was broken, if any.
func simulate(seed uint64, m mutations) (trace []string, broken violation) {
	s := &simulation{random: rand.New(rand.NewPCG(seed, 0)), mutations: m, now: 1e9}
	s.settings = entry.QueueSettings{LeaseMillis: 1000, MaxAttempts: uint16(1 + s.random.IntN(4)), MaxUnfinished: uint32(2 + s.random.IntN(12))}
	s.settings.Options.Ordered, s.delays = seed%2 == 1, seed%3 > 0
	s.state.Incarnation, s.skewed = 1, seed%4 > 1
	if seed%7 > 3 {
		s.settings.Options.Policy.OutageMillis = 4000
	}
	s.state.Position = replica.Position{Group: "g", Queue: &replica.Queue{Settings: s.settings}}
	defer func() {
		if r := recover(); r != nil {
			v, ok := r.(violation)
			if !ok {
				panic(r)
			}
			trace, broken = s.trace, v
		}
	}()
	s.elect()
	steps := []struct {
		weight int
		run    func()
	}{{8, s.scanSpan}, {8, s.append}, {25, s.receive}, {30, s.settle}, {12, s.propose}, {12, s.commit}, {6, s.storeLetter}, {6, s.passTime}, {2, s.elect}, {1, s.trim}, {4, s.cancel}}
	for range 600 {
		for i, n := 0, s.random.IntN(114); n >= 0; i++ {
			if n -= steps[i].weight; n < 0 {
				steps[i].run()
			}
		}
		s.giveAnswers()
	}
	s.finish()
	return s.trace, ""
}

func (s *simulation) append() {
	for gap, n := s.random.IntN(8) == 0, 1+s.random.IntN(3); n > 0; n-- {
		r := simRecord{gap: gap, appended: s.now}
		if s.settings.Options.Ordered && !gap {
			r.key = s.random.Uint64N(4)
		}
		if s.delays && !gap && s.random.IntN(2) == 0 {
			r.due = (s.now/5e5 + meta.Micros(s.random.IntN(16)-2)) * 5e5 // Many records are due at the same time.
		}
		s.records = append(s.records, r)
	}
	s.state.Tail = meta.Offset(len(s.records))
}

func (s *simulation) trim() {
	s.state.Start = min(s.state.Tail, max(s.state.Start, s.state.Position.Offset)+meta.Offset(s.random.IntN(12)))
	if s.entry != nil && s.random.IntN(2) == 0 { // The log may apply the trim before the machine hears of it.
		s.commit()
		s.machine.peek(s.now, s.state.Tail)
	}
	s.machine.trim(s.state.Start)
}

// scanSpan begins a scan, or ends the one in progress.
func (s *simulation) scanSpan() {
	c := &s.machine.delays.schedule
	if s.scan == nil {
		if urgent := c.toScan(s.now+1e6, s.state.Start); urgent != nil {
			s.scan = c.beginScan(urgent, s.state.Start, s.machine.cancellations(&s.state))
		}
		return
	}
	for o := s.scan.from; o < s.state.Tail; o++ {
		s.scan.see(entry.Due{Time: s.records[o].due, Offset: o})
	}
	c.endScan(s.scan, s.random.IntN(5) > 0)
	s.scan = nil
}

func (s *simulation) passTime() {
	s.now += meta.Micros(s.random.IntN(500_000))
	if s.random.IntN(4) > 0 { // The driver may be late.
		s.machine.tick(s.now)
	}
}

// elect starts a new term. The entry in flight may or may not have reached the log.
func (s *simulation) elect() {
	if s.entry != nil && s.random.IntN(2) == 0 {
		s.apply()
	}
	s.state.Epoch++
	s.entry, s.answers, s.scan = nil, nil, nil
	s.machine = newMachine(s.now, s.state, uint64(s.state.Epoch)<<12, s.mutations)
	for _, l := range s.granted {
		if l.waiting > 0 || l.settled == 0 && s.now >= l.until || l.Offset < s.state.Start {
			l.unsure = true
		} else {
			l.until = s.now + l.length
		}
	}
	s.machine.delays.schedule.limits = scheduleLimits{spans: 4, known: 3}
	if s.skewed {
		s.machine.delays.skew = meta.Micros(s.random.IntN(3)-1) * 1e6
	}
	s.machine.trim(s.state.Start)
}

func (s *simulation) live(l *simLease) bool {
	return l != nil && !l.unsure && l.settled == 0 && s.now < l.until
}

func (s *simulation) receive() {
	offset, ok := s.machine.peek(s.now, s.state.Tail)
	if !ok {
		return
	}
	r := &s.records[offset]
	if r.gap {
		next := offset + 1
		for next < s.state.Tail && s.records[next].gap {
			next++
		}
		s.machine.skip(next)
		return
	}
	if !s.machine.admit(s.now, r.key, r.due, r.appended) {
		s.receive()
		return
	}
	s.checkOrder(offset)
	l := &simLease{Receipt: s.machine.lease(s.now), until: s.now + 1e6, length: 1e6}
	s.trace = append(s.trace, fmt.Sprint(l.Receipt))
	s.check(offset >= s.state.Start, "Q6: offset %d is delivered although it was trimmed", offset)
	s.check(!r.acked, "Q1: offset %d is delivered after its ack", offset)
	s.check(l.Attempt > r.failures, "Q1: offset %d is delivered as attempt %d after %d failures", offset, l.Attempt, r.failures)
	s.check(s.now >= r.notBefore, "Q1: offset %d is delivered during its delay", offset)
	s.check(s.now+s.machine.delays.skew >= r.due || r.holder != nil, "Q7: offset %d is delivered before it is due", offset)
	s.check(!s.live(r.holder), "Q2: offset %d has two leases", offset)
	s.check(l.Attempt <= s.settings.MaxAttempts, "Q4: offset %d is delivered as attempt %d", offset, l.Attempt)
	r.holder, s.granted = l, append(s.granted, l)
	s.answer(l, s.machine.slots[offset].recorded, func() { s.leases = append(s.leases, l) })
	unfinished := 0
	for o := max(s.state.Start, s.state.Position.Offset); o < s.state.Tail; o++ {
		if h := s.records[o].holder; h != nil && h.Epoch == s.state.Epoch && !s.records[o].done {
			unfinished++
		}
	}
	s.check(unfinished <= int(s.settings.MaxUnfinished), "Q3: %d records are unfinished", unfinished)
}

// checkOrder checks a record that is about to be leased against the others of its key.
func (s *simulation) checkOrder(offset meta.Offset) {
	r := s.records[offset]
	for o := s.state.Start; o < s.state.Tail && r.key != 0; o++ {
		if other := s.records[o]; o != offset && other.key == r.key {
			s.check(!s.live(other.holder), "Q8: offsets %d and %d of one key are leased together", o, offset)
			later := entry.Due{Time: max(other.due, other.appended), Offset: o}.Compare(entry.Due{Time: max(r.due, r.appended), Offset: offset}) > 0
			if s.skewed {
				later = o > offset || other.due > r.due
			}
			s.check(later || other.ackSent || other.done || other.dying, "Q8: offset %d overtakes offset %d", offset, o)
		}
	}
}

func (s *simulation) settle() {
	if s.leases = s.leases[max(len(s.leases)-10, 0):]; len(s.leases) > 0 {
		action := []Action{Ack, Ack, Ack, Nack, Nack, Extend, Extend, Reject, Release, Postpone}[s.random.IntN(10)]
		if action == Ack && s.settings.Options.Policy.OutageMillis != 0 && s.now/2e6%2 == 0 {
			action = Nack
		}
		s.settleLease(s.leases[s.random.IntN(len(s.leases))], Settlement{Action: action, UseBackoff: Off, Duration: time.Duration(s.random.IntN(3)) * time.Second})
	}
}

// settleLease settles one lease.
func (s *simulation) settleLease(l *simLease, how Settlement) {
	live, repeated := s.live(l), l.settled == how.Action && l.settledIn == s.state.Epoch
	t, ok := s.machine.settle(s.now, l.Receipt, &how)
	if ok && how.Action == Ack && l.Epoch < s.state.Epoch && s.records[l.Offset].done && !live {
		return
	}
	s.check(l.unsure || ok == (live || repeated), "Q2: action %d on %+v is accepted: %t, want %t", how.Action, l, ok, !ok)
	if !ok {
		return
	}
	if how.Action == Extend {
		l.length = micros(max(how.Duration, time.Second))
		l.until = s.now + l.length
		s.answer(l, t, func() {})
		return
	}
	l.settled, l.settledIn = how.Action, s.state.Epoch
	counts := live && !s.machine.outage.probing(s.now)
	offset, retryAt := l.Offset, s.now+meta.Micros(how.Duration/time.Microsecond)
	s.records[offset].ackSent = s.records[offset].ackSent || how.Action == Ack
	s.answer(l, t, func() {
		switch r := &s.records[offset]; how.Action {
		case Ack:
			r.acked = true
		case Reject:
			r.failures = MaxAttempts
		case Nack, Postpone:
			if how.Action == Nack && counts {
				r.failures = max(r.failures, l.Attempt)
			}
			if live {
				r.notBefore = retryAt
			}
		}
	})
}

// answer completes a request on a lease once its entry is committed.
func (s *simulation) answer(l *simLease, t ticket, give func()) {
	l.waiting++
	s.answers = append(s.answers, simAnswer{t, func() {
		l.waiting--
		give()
	}})
}

// cancel looks up a record, and cancels it if that is possible.
func (s *simulation) cancel() {
	if s.state.Start == s.state.Tail {
		return
	}
	offset := s.state.Start + meta.Offset(s.random.Uint64N(uint64(s.state.Tail-s.state.Start)))
	r := &s.records[offset]
	if r.gap {
		return
	}
	d := entry.Due{Time: r.due, Offset: offset}
	state := s.machine.describe(s.now, &s.state, d).State
	s.check(state == JobRunning || !s.live(r.holder), "Q2: offset %d is leased, and has the state %d", offset, state)
	s.check(state != JobDone && state != JobCancelled || r.ackSent || r.letter, "Q1: offset %d is unfinished, and has the state %d", offset, state)
	s.check(!state.cancellable() || !r.acked, "Q1: offset %d is finished, and has the state %d", offset, state)
	if state.cancellable() && !s.machine.changing(d) {
		s.machine.cancel(s.now, d)
		r.ackSent = true
		s.answers = append(s.answers, simAnswer{s.machine.ticket(), func() { s.records[offset].acked = true }})
	}
}

func (s *simulation) giveAnswers() {
	s.answers = slices.DeleteFunc(s.answers, func(a simAnswer) bool {
		if a.ticket <= s.machine.stored {
			a.give()
		}
		return a.ticket <= s.machine.stored
	})
}

func (s *simulation) propose() {
	if e := s.machine.flush(); e != nil {
		e.Group = "g"
		decoded, err := entry.DecodeQueue(e.AppendTo(nil))
		s.check(err == nil && s.entry == nil, "the entry %+v is invalid or the second in flight: %v", e, err)
		s.entry = &decoded
	}
}

func (s *simulation) commit() {
	if s.entry != nil {
		s.apply()
		s.machine.committed(s.now)
	}
}

// apply folds the entry in flight into the log.
func (s *simulation) apply() {
	for _, r := range s.entry.Ranges {
		for o := r.First; o < r.Next; o++ {
			record := &s.records[o]
			record.done, record.dying = r.Failures == entry.Done, isDying(r, s.settings)
			if !record.done {
				continue
			}
			s.check(record.gap || record.ackSent || record.letter || o >= s.state.Start, "Q6: trimmed offset %d is marked done", o)
			s.check(record.gap || record.ackSent || record.letter, "Q4: offset %d is marked done without an ack or a dead letter", o)
		}
	}
	if c := s.entry.Jobs; c != nil {
		for _, d := range c.Cancelled {
			s.records[d.Offset].done = true
		}
	}
	s.state.Position = s.state.Position.WithProgress(s.entry, s.state.Start, s.state.Tail, s.now)
	s.entry = nil
	if got, want := s.state.Position.Queue.Schedule, s.machine.delays.schedule.stored; !reflect.DeepEqual(got, want) {
		s.check(false, "Q7: the log has the schedule %+v, and the machine %+v", got, want)
	}
}

// storeLetter appends a dead letter. The machine may not learn of it.
func (s *simulation) storeLetter() {
	if dying := s.machine.dying; len(dying) > 0 {
		offset := dying[s.random.IntN(len(dying))]
		s.check(!s.records[offset].acked, "Q1: offset %d becomes a dead letter after its ack", offset)
		if s.records[offset].letter = true; s.random.IntN(4) > 0 {
			s.machine.letterStored(offset)
		}
	}
}

// finish lets healthy workers work off the queue, and accounts for every record.
func (s *simulation) finish() {
	for round := 0; s.state.Position.Offset < s.state.Tail || len(s.state.Position.Queue.Schedule.Spans) > 0; round++ {
		s.check(round < 20*len(s.records)+100, "the queue is stuck at offset %d of %d", s.state.Position.Offset, s.state.Tail)
		s.receive()
		for _, l := range s.leases {
			s.settleLease(l, Settlement{Action: Ack})
		}
		s.leases = nil
		s.storeLetter()
		s.scanSpan()
		s.passTime()
		s.propose()
		s.commit()
		s.giveAnswers()
	}
	for o := s.state.Start; o < s.state.Tail; o++ {
		s.check(s.records[o].done, "Q7: offset %d is lost", o)
	}
	var lost, most uint64
	for o, r := range s.records {
		for _, gone := range []bool{meta.Offset(o) < s.state.Start, r.gap} { // A trim that races with a skip counts the gap again.
			if gone {
				most++
			}
		}
		if !r.ackSent && !r.letter {
			lost++
		}
	}
	removed := s.state.Position.Queue.Removed
	s.check(lost <= removed && removed <= most, "Q6: %d records count as removed, want %d to %d", removed, lost, most)
}

const seeds = 900

// Rows: Q1, Q2, Q3, Q4, Q6, Q7, Q8
func TestSimulation(t *testing.T) {
	for seed := range uint64(seeds) {
		trace, broken := simulate(seed, mutations{})
		if broken != "" {
			t.Fatalf("seed %d: %s", seed, broken)
		}
		if seed < 10 {
			if again, _ := simulate(seed, mutations{}); len(trace) == 0 || !slices.Equal(trace, again) {
				t.Fatalf("seed %d delivers nothing, or not the same twice", seed)
			}
		}
	}
}

// Rows: Q1, Q2, Q3, Q4, Q6, Q7, Q8
func TestSimulationCatchesEveryMutation(t *testing.T) {
	cases := map[mutations]string{
		{answerEarly: true}: "Q1", {forgetDone: true}: "Q1", {forgetFailures: true}: "Q1", {ignoreDelay: true}: "Q1",
		{anyReceipt: true}: "Q2", {expireEarly: true}: "Q2", {noBound: true}: "Q3", {markFirst: true}: "Q4", {hideRemoved: true}: "Q6",
		{releaseEarly: true}: "Q7", {keepDeferred: true}: "Q7", {ignoreOrder: true}: "Q8",
		{joinEarly: true}: "Q8", {forgetKeys: true}: "Q8", {forgetLeases: true}: "Q2", {forgetCancelled: true}: "Q1",
	}
	if n := reflect.TypeFor[mutations]().NumField(); len(cases) != n {
		t.Fatalf("%d cases for %d mutations", len(cases), n)
	}
	for m, rule := range cases {
		caught := false
		for seed := uint64(0); seed < seeds && !caught; seed++ {
			_, broken := simulate(seed, m)
			caught = strings.HasPrefix(string(broken), rule)
		}
		if !caught {
			t.Errorf("no seed shows that %+v breaks %s", m, rule)
		}
	}
}
