package broker

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// busy names the shards that have something to do, so that what is done every
// second costs what is active, not what is held. A shard stands in each list at
// most once: its mention says so, under the shard's lock. mu is taken under a
// shard's lock, and no other under it.
type busy struct {
	mu   sync.Mutex
	used []*shard // stepped, and not at rest since

	buried []*shard // their local data could not be dropped yet

	waiting []*shard // for copies elsewhere: time passes for them
	left    []*shard // no row names their copies here
}

// mention says in which lists a shard stands.
type mention struct {
	used, left bool

	again bool // stepped since the last look at it
}

// used notes that the shard was stepped. s.mu is held.
func (s *shard) used() {
	s.mention.again = true
	if !s.mention.used {
		s.mention.used = true
		s.b.busy.add(&s.b.busy.used, s)
	}
	s.archive.Stepped()
}

func (l *busy) add(list *[]*shard, s ...*shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, s...)
}

// take empties a list.
func (l *busy) take(list *[]*shard) []*shard {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := *list
	*list = nil
	return taken
}

func (s *shard) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil && s.mention.again {
		s.mention.again = false
		s.b.busy.add(&s.b.busy.used, s)
		return
	}
	s.mention.used = false
	s.awake.Rest()
	if a, ok := s.awake.Sleep(); ok {
		s.awake, s.asleep, s.streamAt = nil, &a, 0
	}
	s.wait.rest()
	if o := s.others; o != nil {
		s.shed(0)
		o.recent = append([]sent(nil), o.recent...)
		o.held = append([]letter(nil), o.held...)
	}
}

// noteUse records a client's request. s.mu is held.
func (s *shard) noteUse() {
	s.asked, s.lastUse = true, s.b.moment()
	if s.evicted {
		s.archive.CancelRetire()
	}
}

// idleShard is a shard and the time for which no client has used it.
type idleShard struct {
	*shard
	idle time.Duration
}

// byUse lists the shards for which match is true, the most recently used first.
func (b *Broker) byUse(match func(*shard) bool) (list []idleShard) {
	now := b.moment()
	for _, s := range b.shards.unsorted() {
		if match(s) {
			list = append(list, idleShard{s, s.idleFor(now)})
		}
	}
	slices.SortFunc(list, func(x, y idleShard) int { return cmp.Compare(x.idle, y.idle) })
	return list
}

func (s *shard) idleFor(now moment) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers > 0 {
		return 0
	}
	return max(s.lastUse, s.held).age(now)
}
