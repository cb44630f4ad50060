package transaction

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// The simulator runs the coordinator's machine and the shards' states over a network that loses, delays and
// repeats messages. A third of the seeds also abandon shards, and a third restore the cluster.

var seeds = flag.Int("seeds", 150, "the number of simulated histories")

// These mutations change what drives the machines.
const (
	answerBeforeDurable mutation = iota + 100
	finishEarly
	beginAgain
	endAnyTransaction
	takeAnyBatch
	neverResolve
	readToTail
	endBeforeArchive
	forgetBeforeArchive
)

// attempt is a transaction as its client knows it.
type attempt struct {
	producer participant.Producer
	shards   []int // Of each record.
	written  int
	commit   bool // What the client will ask for.
	asked    bool // A commit has been sent.
	outcome  Phase
	excused  bool // An abandon may have torn it.
}

type simRecord struct {
	*attempt
	part int
}

type simShard struct {
	state   *participant.State
	records []simRecord
}

type simClient struct {
	name     Name
	producer *participant.Producer
	current  *attempt
}

type delivery struct {
	number entry.Stamp
	shard  uint32
}

type sim struct {
	*rand.Rand
	mutation          mutation
	abandon, restores bool
	err               error

	machine     *machine
	log         [][]byte
	archivedLog int
	delivered   map[delivery]bool

	shards, archived [3]simShard
	lineages         [3]meta.Lineage
	network          []func()
	clients          []*simClient
	attempts         []*attempt
}

func simID(shard int) meta.ShardID { return Participant{Stream: "s", Shard: uint32(shard)}.In("n") }

func anyone(*State) error { return nil }

func (s *sim) send(message func()) { s.network = append(s.network, message) }

func (s *sim) fail(format string, args ...any) {
	s.err = errors.Join(s.err, fmt.Errorf(format, args...))
}

func (s *sim) load(lineage meta.Lineage) {
	s.machine, s.delivered = newMachine(newTable(lineage, new(share.Pool)), s.Int64), map[delivery]bool{}
	s.machine.maxEpoch, s.machine.mutation = 3, s.mutation
	for _, value := range s.log {
		s.err = errors.Join(s.err, s.machine.apply(value))
	}
}

// durable stores the machine's changes, and reports whether its results may be shown.
func (s *sim) durable() bool {
	if s.mutation == answerBeforeDurable && s.IntN(2) == 0 {
		return true
	}
	s.log = append(s.log, s.machine.takeChanges()...)
	return s.IntN(20) > 0
}

func (s *sim) apply(i int, m participant.Marker) {
	sh := &s.shards[i]
	tail := meta.Offset(len(sh.records))
	encoded := sh.state.With(&participant.Entry{Marker: m}, 1, tail).AppendTo(nil)
	d := entry.NewDecoder(encoded)
	sh.state = participant.TakeState(d, tail)
	if err := d.Finish("state"); err != nil || len(encoded) > sh.state.Bytes() {
		s.fail("a state of %d bytes counts as %d: %v", len(encoded), sh.state.Bytes(), err)
	}
}

func (s *sim) end(i int, m participant.Marker) {
	if open := s.shards[i].state.Of(m.Producer.ID); open != nil && s.mutation == endAnyTransaction {
		m.Number = open.Number
	}
	if s.shards[i].state.Changes(m) {
		s.apply(i, m)
	}
}

// write is the arrival of a batch at its shard.
func (s *sim) write(caller Caller, r simRecord) {
	i := r.shards[r.part]
	sh, lineage := &s.shards[i], s.lineages[i]
	store := func() {
		at, open := slices.Index(sh.records, r), sh.state.Of(r.producer.ID)
		if tail := meta.Offset(len(sh.records)); at < 0 || open != nil && open.First == open.Next {
			sh.state, sh.records = sh.state.WithBatch(r.producer.ID, tail, tail+1), append(slices.Clip(sh.records), r)
		}
		s.send(func() { r.written = max(r.written, r.part+1) })
	}
	if sh.state.Takes(r.producer, lineage) || s.mutation == takeAnyBatch && sh.state.Of(r.producer.ID) != nil {
		store()
		return
	}
	s.send(func() {
		begin, err := s.machine.join(Join{Caller: caller, Participants: []Participant{{Stream: "s", Shard: uint32(i), Lineage: lineage, Appends: true}}})
		begin.Lineage = lineage
		if !s.durable() {
			return
		}
		s.send(func() {
			switch open := sh.state.Named(begin); {
			case errors.Is(err, meta.ErrProducerFence) && r.written == r.part:
				r.commit, r.written = false, len(r.shards)
			case err != nil, lineage != s.lineages[i]:
			case open != nil && open.Lineage == lineage:
				store()
			case open == nil && (sh.state.Admit(begin) == nil || s.mutation == beginAgain && sh.state.Of(r.producer.ID) == nil):
				s.apply(i, begin)
				store()
			}
		})
	})
}

// act sends a client's next request, or its last one again.
func (s *sim) act(c *simClient) {
	caller, a := Caller{Name: c.name, Guard: anyone}, c.current
	if c.producer == nil {
		sent := false
		s.send(func() {
			if c.producer == nil && !sent && s.machine.initialize(Init{Caller: caller, Settings: Settings{Archive: s.restores}}) == nil && s.durable() {
				c.producer, sent = new(s.machine.states[c.name].Producer), true
			}
		})
		return
	}
	caller.Producer = *c.producer
	switch {
	case a == nil:
		c.current = &attempt{producer: *c.producer, shards: []int{s.IntN(3), s.IntN(3), s.IntN(3)}, commit: s.IntN(4) > 0}
		s.attempts = append(s.attempts, c.current)
	case a.written < len(a.shards) && (a.commit || s.IntN(4) > 0):
		r := simRecord{a, a.written}
		s.send(func() { s.write(caller, r) })
	default:
		r := End{Caller: caller, Commit: a.commit, Renew: true}
		a.asked = a.asked || a.commit
		s.send(func() { s.decide(c, a, r) })
	}
}

// decide is the arrival of a client's commit or abort.
func (s *sim) decide(c *simClient, a *attempt, r End) {
	err := s.machine.end(r)
	if errors.Is(err, errNotArchived) {
		r.archived = s.machine.states[c.name].Last.Participants
		for _, p := range r.archived {
			s.archived[p.Shard] = s.shards[p.Shard]
		}
		err = s.machine.end(r)
	}
	switch state := s.machine.states[c.name]; {
	case !s.durable(), c.current != a:
	case err != nil && r.Commit:
		a.commit = false
	case err != nil:
		c.producer, c.current = nil, nil
	case !state.Last.Phase.finishing():
		c.producer, c.current, a.outcome = new(state.Producer), nil, Aborted
		if r.Commit {
			a.outcome = Committed
		}
	}
}

// finish sends the end markers that are not acknowledged.
func (s *sim) finish() {
	for _, state := range s.machine.unfinished() {
		t, missing := state.Last, 0
		if !t.Phase.finishing() || !s.durable() {
			continue
		}
		archive := t.Archive && t.Phase.commits()
		if archive && s.mutation != endBeforeArchive {
			s.archivedLog = len(s.log)
		}
		for _, p := range t.Participants {
			if !s.delivered[delivery{t.Number, p.Shard}] {
				missing++
				s.send(func() {
					s.end(int(p.Shard), t.endMarker())
					s.delivered[delivery{t.Number, p.Shard}] = true
					if archive && s.mutation != forgetBeforeArchive {
						s.archived[p.Shard] = s.shards[p.Shard]
					}
				})
			}
		}
		if missing == 0 || s.mutation == finishEarly {
			s.machine.finish(t.Number)
		}
	}
}

func (s *sim) resolve(i int) {
	for _, open := range s.shards[i].state.Open() {
		s.send(func() {
			if end, ok := s.machine.resolve(simID(i), open.Marker); s.durable() && ok && s.mutation != neverResolve {
				s.send(func() { s.end(i, end) })
			}
		})
	}
}

// lose takes a shard back to its archive.
func (s *sim) lose(i int) {
	for _, r := range s.shards[i].records {
		// The coordinator is not told, so it notices only if the transaction comes back to the shard.
		r.excused = r.excused || s.abandon && !slices.Contains(r.shards[min(r.written+1, len(r.shards)):], i)
	}
	s.shards[i] = s.archived[i]
	s.lineages[i]++
}

func (s *sim) disturb() {
	switch i := s.IntN(3); s.IntN(8) {
	case 0, 1:
		s.load(s.machine.lineage)
	case 2:
		s.machine.abort(s.clients[i].name, byTimeout)
	case 3: // Another process takes the id, while the requests of this one are still on their way.
		s.clients[i] = &simClient{name: s.clients[i].name}
	case 4:
		s.archived[i] = s.shards[i]
	case 5:
		s.archivedLog = len(s.log)
	case 6:
		if s.abandon {
			s.lose(i)
		} else if s.restores {
			for i := range s.shards {
				s.lose(i)
			}
			s.network, s.log = nil, s.log[:s.archivedLog]
			s.load(s.machine.lineage + 1)
		}
	case 7:
		s.machine.forget(s.clients[i].name)
	}
}

// visible counts how often readers see each record.
func (s *sim) visible() map[simRecord]int {
	seen := map[simRecord]int{}
	for _, sh := range s.shards {
		end := meta.Offset(len(sh.records))
		if s.mutation != readToTail {
			end = sh.state.Stable(end)
		}
		for at := range end {
			r := sh.records[at]
			ranges, _ := sh.state.Aborted(at, at+1, nil)
			if slices.ContainsFunc(ranges, func(x participant.Range) bool { return x.Producer == r.producer.ID }) {
				continue
			}
			if seen[r]++; !r.asked || r.outcome == Aborted || seen[r] > 1 {
				s.fail("record %d of %+v is read %d times", r.part, *r.attempt, seen[r])
			}
		}
	}
	return seen
}

func (s *sim) step() {
	switch n := s.IntN(100); {
	case n < 65 && len(s.network) > 0:
		i := max(s.IntN(len(s.network)), len(s.network)-1-s.IntN(8))
		if s.IntN(20) == 0 {
			i = s.IntN(len(s.network))
		}
		message := s.network[i]
		if s.network = slices.Delete(s.network, i, i+1); s.IntN(4) == 0 {
			s.network = slices.Insert(s.network, 0, message)
		}
		if s.IntN(10) > 0 {
			message()
		}
	case n < 88:
		s.act(s.clients[s.IntN(3)])
	case n < 96:
		s.finish()
	case n < 98:
		s.resolve(s.IntN(3))
	case n < 99:
		s.visible()
	default:
		s.disturb()
	}
}

// settle delivers everything, and lets all timeouts pass.
func (s *sim) settle() {
	for range 20 {
		for _, c := range s.clients {
			s.machine.abort(c.name, byTimeout)
		}
		s.finish()
		for i := range s.shards {
			s.resolve(i)
		}
		for ; len(s.network) > 0; s.network = s.network[1:] {
			s.network[0]()
		}
	}
}

func simulate(seed int, m mutation) (committed int, _ error) {
	s := &sim{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), mutation: m, abandon: seed%3 == 1, restores: seed%3 == 2, lineages: [3]meta.Lineage{1, 1, 1}}
	s.load(1)
	for i := range 3 {
		s.clients = append(s.clients, &simClient{name: Name{"n", fmt.Sprint(i)}})
	}
	for i := 0; i < 4000 && s.err == nil; i++ {
		s.step()
	}
	s.settle()
	for i, sh := range s.shards {
		if len(sh.state.Open()) > 0 {
			s.fail("a transaction hangs in shard %d", i)
		}
	}
	seen := s.visible()
	for _, a := range s.attempts {
		n := 0
		for part := range a.shards {
			n += seen[simRecord{a, part}]
		}
		if n == len(a.shards) {
			committed++
		} else if !a.excused && (n > 0 || a.outcome == Committed) {
			s.fail("readers see %d records of %+v", n, *a)
		}
	}
	return committed, s.err
}

// Rows: X1, X2, X3, X4, X7, X14, X15
func TestSimulatedTransactionsAreAtomic(t *testing.T) {
	total, count := 0, *seeds
	if testing.Short() {
		count = 6
	}
	for seed := range count {
		committed, err := simulate(seed, 0)
		if total += committed; err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	if total < 10*count {
		t.Errorf("%d transactions have committed, want at least ten for each seed", total)
	}
}
