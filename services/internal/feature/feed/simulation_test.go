package feed

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
)

// This file runs [progress] and [index] against each other in random schedules, without I/O.

// A mutation removes one rule, by changing what the state machines are told.
type mutation string

const (
	sendUnstored  mutation = "a part is sent although the position was not stored"
	ignoreFloor   mutation = "a part is judged although the index does not reach its floor"
	ignoreLineage mutation = "a part for an earlier lineage of the feed is judged"
	skipArchive   mutation = "a position covers copies that are not archived"
	closeEarly    mutation = "a position is closed before the tail"
	keepIndex     mutation = "the index survives a failed append"
	keepCopied    mutation = "a source trusts its copies in a new lineage of the feed"
	keepFirst     mutation = "a prune does not move the start of the index"
)

const simulatedSeeds, simulatedSteps = 1000, 1000

func TestEachRecordIsCopiedOnceAndInOrder(t *testing.T) {
	for seed := range uint64(simulatedSeeds) {
		if err := simulate(seed, ""); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestSimulationNoticesEachMutation(t *testing.T) {
	for _, m := range []mutation{sendUnstored, ignoreFloor, ignoreLineage, skipArchive, closeEarly, keepIndex, keepCopied, keepFirst} {
		t.Run(string(m), func(t *testing.T) {
			for seed := range uint64(simulatedSeeds) {
				if err := simulate(seed, m); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no seed fails, want one that does")
		})
	}
}

type simulation struct {
	*rand.Rand
	mutation mutation
	calm     bool // Nothing fails any more.
	err      error

	sources [2]simSource
	leaders []*simLeader // Including the deposed ones.
	sent    []*simPart   // Each may arrive at any time, and any number of times.
	ends    []End        // The same holds for these replies, which stand for those of the feed's deposed leaders too.

	log             []simCopy // Including the trimmed copies.
	start, archived meta.Offset
	index           *index
}

type simSource struct {
	Source
	tail, copies meta.Offset
	stored       Position
	leader       *simLeader
}

type simLeader struct {
	progress
	of      *simSource
	tail    meta.Offset
	end     End
	waits   *simPart
	due     mark // Of a checkpoint that has begun.
	flushed End  // The feed's reply to it.
}

type simPart struct {
	Part
	of    *simSource
	reply End
	next  meta.Offset
}

type simCopy struct {
	of     *simSource
	offset meta.Offset
}

func simulate(seed uint64, m mutation) error {
	s := &simulation{Rand: rand.New(rand.NewPCG(seed, 0)), mutation: m, index: newIndex(1, 0)}
	for i := range s.sources {
		s.sources[i] = simSource{Source: Source{meta.ShardID{Shard: uint32(i)}, 1}, stored: Position{Floor: closed}}
		s.elect(&s.sources[i])
	}
	for i := 0; i < simulatedSteps && s.err == nil; i++ {
		s.act()
	}
	s.calm = true
	for i := range s.sources {
		s.finish(s.sources[i].leader)
	}
	s.loseFrom(s.archived)
	for i, src := range s.sources {
		s.check(src.copies == src.tail, "source %d is done with %d archived copies, want %d", i, src.copies, src.tail)
	}
	return s.err
}

func (s *simulation) check(ok bool, format string, args ...any) {
	if !ok {
		s.err = cmp.Or(s.err, fmt.Errorf(format, args...))
	}
}

func (s *simulation) fault(oneIn int) bool { return !s.calm && s.IntN(oneIn) == 0 }

func (s *simulation) between(low, high meta.Offset) meta.Offset {
	return low + meta.Offset(s.IntN(int(high-low)+1))
}

// recent picks any element, but mostly one of the last.
func recent[T any](s *simulation, list []T) T {
	if s.fault(5) {
		return list[s.IntN(len(list))]
	}
	return list[len(list)-1-s.IntN(min(len(list), 3))]
}

func (s *simulation) end() End {
	s.ends = append(s.ends, End{Lineage: s.index.lineage, Start: s.start, Tail: meta.Offset(len(s.log))})
	return s.ends[len(s.ends)-1]
}

func (s *simulation) act() {
	src, tail := &s.sources[s.IntN(len(s.sources))], meta.Offset(len(s.log))
	l := src.leader
	if s.fault(3) {
		l = recent(s, s.leaders)
	}
	switch n := s.IntN(100); {
	case n < 6:
		src.tail += s.between(1, 2)
		src.leader.tail = src.tail
	case n < 9:
		s.elect(src)
	case n < 11:
		s.index = newIndex(s.index.lineage, tail)
	case n < 12:
		s.loseFrom(s.between(s.archived, tail))
	case n < 13: // A trim waits for the positions of the sources.
		s.start = max(s.start, min(s.archived, s.sources[0].stored.Floor, s.sources[1].stored.Floor))
	case n < 17:
		first := s.index.first
		if s.index.prune(); s.mutation == keepFirst {
			s.index.first = first
		}
	case n < 23:
		s.scan()
	case n < 29:
		s.checkpoint(l)
	case n < 35:
		s.end()
		l.end = recent(s, s.ends)
	case n < 55 && len(s.sent) > 0:
		s.deliver([]*simPart{recent(s, s.sent), recent(s, s.sent), recent(s, s.sent)}[s.IntN(3):])
	default:
		s.step(l)
	}
}

func (s *simulation) elect(src *simSource) {
	src.leader = &simLeader{progress: progressFrom(src.stored, false), of: src, tail: src.tail}
	s.leaders = append(s.leaders, src.leader)
}

// loseFrom begins a new lineage of the feed at an offset.
func (s *simulation) loseFrom(at meta.Offset) {
	for _, c := range s.log[at:] {
		c.of.copies--
	}
	s.log, s.index = s.log[:at], newIndex(s.index.lineage+1, at)
}

// step does what [task.run] does, and reports whether the source is done.
func (s *simulation) step(l *simLeader) bool {
	if p := l.waits; p != nil {
		if p.reply.Lineage != 0 {
			l.answered(p.reply, p.next)
			l.waits, l.end = nil, p.reply
		} else if s.fault(5) {
			l.waits, l.end = nil, End{}
		}
		return false
	}
	if s.mutation == closeEarly && s.fault(5) {
		l.plan(&State{Lineage: 1, Tail: l.Next}, l.end, true)
	}
	switch l.plan(&State{Lineage: 1, Tail: l.tail}, l.end, !s.fault(2)) {
	case stepStore:
		leads, failed := l.of.leader == l, s.fault(5)
		if leads && (!failed || s.fault(2)) {
			l.of.stored = l.Position
		}
		l.unstored = (failed || !leads) && s.mutation != sendUnstored
	case stepVerify:
		before := l.copied.next
		if l.follow(l.end); s.mutation == keepCopied {
			l.copied.next = before
		}
	case stepCopy:
		s.send(l)
	case stepReach:
		l.end = s.end()
	case stepDone:
		return true
	case stepWait:
	}
	return false
}

func (s *simulation) send(l *simLeader) {
	p := l.part(l.of.Source)
	p.Next = s.between(p.From+1, l.tail)
	p.Copies = int(p.Next - p.From)
	if at := slices.Index(s.log, simCopy{l.of, p.From}); at >= 0 && p.FeedLineage == s.index.lineage {
		s.check(p.Floor <= meta.Offset(at), "a part has the floor %d, but its first copy is at %d", p.Floor, at)
	}
	l.waits = &simPart{Part: p, of: l.of}
	s.sent = append(s.sent, l.waits)
}

// deliver does what [sink.accept] does.
func (s *simulation) deliver(message []*simPart) {
	parts := make([]Part, len(message))
	for i, p := range message {
		if parts[i] = p.Part; s.mutation == ignoreFloor {
			parts[i].Floor = closed
		} else if s.mutation == ignoreLineage {
			parts[i].FeedLineage = s.index.lineage
		}
	}
	next, accepted := s.index.judgeAll(parts, s.start, new(Missed))
	failed := s.fault(10)
	lost := failed && s.fault(2)
	for i, p := range message {
		for offset := p.From; offset < p.Next && accepted[i] && !lost; offset++ {
			s.check(offset == p.of.copies, "the feed gets record %d of source %d, want %d", offset, p.ID.Shard, p.of.copies)
			s.log = append(s.log, simCopy{p.of, offset})
			p.of.copies++
		}
	}
	if failed && s.mutation != keepIndex {
		s.index = newIndex(s.index.lineage, meta.Offset(len(s.log)))
	}
	for i, p := range message {
		if !failed && !s.fault(10) {
			p.reply, p.next = s.end(), next[i]
		}
	}
}

// scan does what [sink.extendIndex] does. Its last page may reach into the index.
func (s *simulation) scan() {
	x, found := s.index, map[Source]indexed{}
	if from, tail := max(x.wanted, s.start), meta.Offset(len(s.log)); from < x.first && x.first <= tail {
		from = s.between(from, x.first-1)
		for i, c := range s.log[from:s.between(x.first, tail)] {
			found[c.of.Source] = indexed{next: c.offset + 1, at: from + meta.Offset(i) + 1}
		}
		x.extend(from, found)
	}
}

// checkpoint takes the next of the three steps of [route.checkpoint].
func (s *simulation) checkpoint(l *simLeader) {
	switch {
	case l.due == mark{}:
		l.due = l.copied
	case l.flushed == End{}:
		if l.flushed = s.end(); s.mutation != skipArchive || s.calm {
			s.archived = l.flushed.Tail
		}
	default:
		l.checkpoint(l.due, l.flushed)
		l.end, l.due, l.flushed = l.flushed, mark{}, End{}
	}
}

func (s *simulation) finish(l *simLeader) {
	for i := 0; s.err == nil && !s.step(l); i++ {
		s.check(i < simulatedSteps, "source %d does not finish: %+v", l.of.ID.Shard, l.progress)
		if l.waits != nil {
			s.deliver([]*simPart{l.waits})
		}
		s.scan()
		s.checkpoint(l)
	}
}
