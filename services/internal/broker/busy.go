package broker

import "sync"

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
		s.awake, s.asleep, s.stream = nil, &a, nil
	}
	s.wait.rest()
	if o := s.others; o != nil {
		s.shed(0)
		o.recent = append([]sent(nil), o.recent...)
	}
}
