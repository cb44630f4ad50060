package broker

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

// others is what a shard keeps for its copies elsewhere; nil where it has none.
//
//	core -> message, after write n -> held until n is durable -> entries attached -> network
//	                                                             recent, else the log
type others struct {
	held   []letter
	recent []sent        // the log's newest entries: they leave before they are durable here
	synced chan struct{} // closed when more of them are; nil while nobody waits
	memory *batch.Shared // of the entries that the step under way may write
	bytes  int           // of recent
	due    moment        // of the next tick
	gap    time.Duration
	listed bool // in the clock's list

	connection uint32 // the number of the last connection that the replica was told of

	brokers []meta.BrokerID // that hold the other members

	elected     moment // when this replica last began to serve
	uncommitted moment // since when it has led with waiting entries and without a commit; 0 if none wait

	paused chan struct{} // set while a handover delays appends, and closed afterwards

	dismissed bool // a leader does not count on this copy, and sent nothing since

	lagsUntil moment // before this time, the replica serves no single read

	led   error  // a [meta.NotLeader] that names who led
	until moment // when that must be asked again
}

// letter is a message on its way out.
type letter struct {
	to          meta.BrokerID
	body        []byte
	after       uint64   // the write that must be durable first
	first, last meta.LSN // entries to attach, as many as fit; 0: none
	spare       bool     // a copy without room can do without it
}

// sent is an entry of a write.
type sent struct {
	entry.Entry
	seq    uint64
	memory *batch.Shared // is held while the entry is recent, so also while the log has it in its queue
}

const (
	letterBytes = 1 << 20 // of entries that one message carries, but for a single larger one
	recentBytes = 8 << 20 // of durable entries that are kept for slow copies; more come from the log
	shortGap    = 100 * time.Millisecond
	longGap     = 5 * time.Second
)

// company makes room for the shard's copies elsewhere. s.mu is held.
func (s *shard) company() *others {
	if s.others == nil {
		s.others = &others{gap: shortGap}
		_, s.others.connection = s.b.connections.all()
	}
	return s.others
}

// heedMembers notes who has the other copies. s.mu is held.
func (s *shard) heedMembers(members []meta.Member) {
	var brokers []meta.BrokerID
	for _, m := range members {
		if m.Broker != s.b.self.Broker {
			brokers = append(brokers, m.Broker)
		}
	}
	if s.others != nil || len(brokers) > 0 {
		s.company().brokers = brokers
	}
}

// stepWith is step for an input whose entries lie in a pooled buffer, which it releases. s.mu is held.
func (s *shard) stepWith(in replica.Input, memory *batch.Shared) {
	if o := s.others; o != nil && memory != nil {
		o.memory = memory
		defer func() {
			o.memory = nil
			memory.Release()
		}()
	}
	s.step(in)
}

// post takes a message of the core's. s.mu is held.
func (s *shard) post(m *replica.Message) {
	if s.b.network == nil {
		return
	}
	l := letter{to: m.To.Broker, body: m.AppendTo(nil), after: m.After, spare: m.Kind == replica.MsgAppend}
	if m.Kind.Carries() {
		l.first, l.last = m.First, m.Last
		if m.Kind == replica.MsgBase || m.Kind == replica.MsgFetchBase {
			l.last = m.First // the one entry that carries it
		}
	}
	if o := s.company(); l.after > s.synced {
		o.held = append(o.held, l)
		return
	}
	s.dispatch(l)
}

// dispatch sends a message whose write is durable. s.mu is held.
func (s *shard) dispatch(l letter) {
	if l.first == 0 || l.first > l.last {
		s.b.network.Send(l.to, peer.Message{Body: l.body})
		return
	}
	if l.spare && s.spares(l.to) {
		return // the core will ask again
	}
	if list, memory := s.others.run(l.first, l.last); len(list) > 0 {
		s.b.network.Send(l.to, peer.Message{Body: l.body, Entries: list, Memory: memory})
		return
	}
	select {
	case s.b.outbox.reads <- logRead{s, s.number, l}:
	default: // the core will ask again
	}
}

// spares reports whether a follower whose log is full can be left behind. The brokers that
// have free space are not enough for that: their replicas of this shard must count. s.mu is held.
func (s *shard) spares(id meta.BrokerID) bool {
	full := func(id meta.BrokerID) bool { return s.b.credit.CanSkip(id, s.others.brokers) }
	return full(id) && s.core().CommitsWithout(full)
}

// run returns entries from first on, as far as they are recent. Their memory is held for the caller.
func (o *others) run(first, last meta.LSN) (list []entry.Entry, memory []*batch.Shared) {
	if len(o.recent) == 0 || first < o.recent[0].LSN {
		return nil, nil
	}
	bytes := 0
	for _, e := range o.recent[min(uint64(first-o.recent[0].LSN), uint64(len(o.recent))):] {
		if bytes += e.Size(); e.LSN > last || len(list) > 0 && bytes > letterBytes {
			break
		}
		list, memory = append(list, e.Entry), append(memory, e.memory.Hold())
	}
	return list, memory
}

// keep notes what a write does to the log's end. s.mu is held.
func (s *shard) keep(w *replica.Write) {
	o := s.others
	for i := range w.Records {
		switch r := &w.Records[i]; r.Kind {
		case replica.KindEntry:
			o.recent, o.bytes = append(o.recent, sent{r.Entry, w.Seq, o.memory.Hold()}), o.bytes+r.Entry.Size()
		case replica.KindTruncate, replica.KindBase:
			o.recent = slices.DeleteFunc(o.recent, func(e sent) bool { return e.LSN > r.LSN || r.Kind == replica.KindBase })
			o.bytes = 0
			for _, e := range o.recent {
				o.bytes += e.Size()
			}
		}
	}
}

// settled sends what waited for a write, and lets go of entries that can be read from
// the log. s.mu is held.
func (s *shard) settled() {
	o := s.others
	for len(o.held) > 0 && o.held[0].after <= s.synced {
		l := o.held[0]
		o.held = dropFirst(o.held, 1)
		s.dispatch(l)
	}
	s.shed(recentBytes)
	if o.synced != nil {
		close(o.synced)
		o.synced = nil
	}
}

// shed lets go of the durable entries that are committed, or more than so many bytes. s.mu is held.
func (s *shard) shed(most int) {
	o := s.others
	n := 0
	for _, e := range o.recent {
		if e.seq > s.synced || o.bytes <= most && e.LSN > s.seen.LSN {
			break
		}
		o.bytes -= e.Size()
		e.memory.Release()
		n++
	}
	o.recent = dropFirst(o.recent, n)
}

// dropFirst removes the first n elements of a queue. A short rest moves to the front, so that a
// queue that is nearly always empty does not allocate for each element.
func dropFirst[T any](queue []T, n int) []T {
	if len(queue)-n <= n {
		return slices.Delete(queue, 0, n)
	}
	clear(queue[:n])
	return queue[n:]
}

// onDisk waits until this copy's log holds an entry that is committed: the others may
// have it on their disks first.
func (s *shard) onDisk(ctx context.Context, at meta.LSN) error {
	for {
		s.mu.Lock()
		o := s.others
		if o == nil || s.gone != nil || !slices.ContainsFunc(o.recent, func(e sent) bool { return e.LSN == at && e.seq > s.synced }) {
			defer s.mu.Unlock()
			return s.gone
		}
		if o.synced == nil {
			o.synced = make(chan struct{})
		}
		more := o.synced
		s.mu.Unlock()
		select {
		case <-more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *shard) tick(hurry bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.others
	o.listed = false
	if s.gone != nil || s.awake == nil {
		return
	}
	if hurry {
		o.gap, o.due = shortGap, 0
	}
	if now := s.b.moment(); now >= o.due {
		o.gap = min(o.gap*2, longGap)
		o.due = now + moment(o.gap)
		s.step(replica.Tick{Now: s.now()})
		return
	}
	s.watchTime()
}

// tickSoon ends the back-off that a silent replica has caused, so that a commit mark is not held for long. s.mu is held.
func (s *shard) tickSoon() {
	if o := s.others; o != nil && s.serving.Load() {
		o.due = min(o.due, s.b.moment()+moment(2*shortGap))
	}
}

// watchTime has the clock tick for the shard while it waits for others. s.mu is held.
func (s *shard) watchTime() {
	if o := s.others; !o.listed && s.awake.Unfinished() {
		o.listed = true
		s.b.busy.add(&s.b.busy.waiting, s)
	}
}
