package sim

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// host is a machine, its disk, and the broker process on it.
type host struct {
	w        *world
	id       int
	broker   meta.BrokerID
	periodic bool // answers from the page cache
	disk     disk
	saved    *disk // a copy of the directory that somebody made

	life     int // counts processes: what was meant for an earlier one is void
	up       bool
	starting bool
	writing  bool
	boot     meta.BootNonce
	copy     *held
	heard    []uint64      // highest start count of each other broker
	met      []meta.Member // and what it was
	latest   []uint64      // the last message of each that came, in the order of sending
	ambushed bool          // dies soon after it next writes something that must be synced
	skew     int64
	full     bool
	rotate   bool             // the next start can't vouch for what the disk held
	newest   uint64           // revision of the row that was seen
	dead     meta.Incarnation // what the tombstone covers, as far as this host knows
}

// held is the copy of one creation of the stream that a host holds.
type held struct {
	shard  meta.ShardID
	truth  *truth
	r      *replica.Replica
	cfg    *replica.Prepared
	base   meta.LSN
	log    []entry.Entry // from base+1
	floor  meta.LSN      // entries below were dropped from the log before the last start
	out    []*replica.Message
	told   uint64 // the newest write that was reported durable
	sure   meta.LSN
	seen   meta.LSN // compared with the truth up to here
	status replica.Status
	row    row

	dismissed bool // its leader does not count on it, and sent nothing since
}

func (c *held) last() meta.LSN { return c.base + meta.LSN(len(c.log)) }

func (h *host) self() meta.Member { return meta.Member{Broker: h.broker, Storage: h.disk.storage} }

// clock is what the host believes the time to be.
func (h *host) clock() meta.Micros { return meta.Micros(begin + h.w.now + h.skew) }

// later runs something in this process, if it still lives then.
func (h *host) later(delay int64, do func()) {
	h.w.queue.add(event{at: h.w.now + delay, do: do, host: h, life: h.life})
}

func (h *host) open(shard meta.ShardID, d *replica.Durable) *held {
	c := &held{shard: shard, truth: h.w.truthOf(shard.Incarnation)}
	limits := replica.Limits{HoldCommit: h.boot%2 == 1} // every other boot holds its commit marks back
	c.cfg = replica.Config{Self: h.self(), Boot: h.boot, Expiry: expiry, Limits: limits, Twins: h.w.twins}.Prepare()
	c.r = c.cfg.New(shard, d)
	c.status = c.r.Status()
	return c
}

// receive takes a message from the network.
func (h *host) receive(m *replica.Message) {
	c := h.copy
	if !h.up || h.full && len(m.Entries) > 0 {
		return
	}
	if h.w.log != nil {
		h.w.note("%s <- %s %s epoch %d first %d last %d entries %d stranger %v vector %v", h.broker, m.From.Broker, m.Kind, m.Epoch, m.First, m.Last, len(m.Entries), m.Stranger, m.Vector)
	}
	if m.Kind == replica.MsgFence && m.Shard.Incarnation > h.dead &&
		(c == nil || c.shard.Incarnation < m.Shard.Incarnation || c.shard == m.Shard && c.row.epoch < m.Epoch) {
		h.learn(m)
	}
	if c != nil && m.Kind == replica.MsgCommitQuery {
		h.w.net.send(h, new(c.r.AnswerCommit(m)))
	} else if c != nil && m.Kind == replica.MsgCommitAnswer {
		h.step(m)
	} else if c != nil {
		c.dismissed = false
		h.step(m)
	}
}

func (h *host) tick() {
	if c := h.copy; c != nil {
		if h.w.one(8) {
			c.r.Rest() // whenever: it changes nothing
		}
		if a, ok := c.r.Sleep(); ok {
			c.r = c.cfg.Wake(c.shard, c.r.Durable(), a)
		}
		if query, ok := c.r.QueryCommit(0); ok && !h.w.healed && h.w.one(4) { // A healed cluster must spread the mark without queries.
			h.w.net.send(h, &query)
		}
		if c.r.Unfinished() {
			h.step(replica.Tick{Now: h.clock()})
		}
	}
	h.later(h.w.between(8*ms, 12*ms), h.tick)
}

// step gives the replica one input and does what comes out, in order.
func (h *host) step(in replica.Input) {
	c, w := h.copy, h.w
	before := c.r.Durable().Stranger()
	rd := c.r.Step(in)
	for _, wr := range rd.Writes {
		h.write(c, wr)
		if h.ambushed && wr.Sync {
			h.ambushed = false
			h.later(w.between(0, 3*ms), func() { h.crash(!h.periodic || w.expendable(h)) })
		}
	}
	for i := range rd.Messages {
		if m := rd.Messages[i]; c.attach(w, &m) {
			c.out = append(c.out, &m)
		}
	}
	if rd.Changed {
		c.status = c.r.Status()
		w.note("%s is %s of epoch %d, serving %v", h.broker, c.status.Role, c.status.Epoch, c.status.Serving)
		c.truth.leads(h, c)
		if c.status.Role == replica.Leading && !c.status.Serving && w.mover != nil && w.one(4) {
			h.later(0, w.mover.act) // at the worst moment
		}
	}
	if rd.Committed != nil {
		c.truth.commit(h, c)
	}
	c.truth.readFollower(h, c)
	if before && !c.r.Durable().Stranger() {
		c.truth.vouch(h, c, 0)
	}
	if t := rd.Transaction; t != nil {
		h.transact(*t)
	}
	for i := range rd.Answers {
		w.answered(c, &rd.Answers[i])
	}
	if rd.Alarm != nil && c.status.Role != replica.Poisoned {
		w.violation("%s: alarm: %v", h.broker, rd.Alarm)
	}
	h.release()
	h.kick()
}

// release lets messages go whose write is durable.
func (h *host) release() {
	c := h.copy
	c.out = slices.DeleteFunc(c.out, func(m *replica.Message) bool {
		if m.After > c.told {
			return false
		}
		h.w.net.send(h, m)
		return true
	})
}

// assign takes a row of the catalog. Incarnations only go up, and never to one
// that was deleted. A host that is no member takes it only to learn.
func (h *host) assign(r row, learns bool) {
	w := h.w
	if h.copy == nil && r.revision < h.newest { // a broker sees rows in their order
		return
	}
	h.newest = max(h.newest, r.revision)
	if !h.up || r.incarnation <= h.dead || h.copy != nil && r.incarnation < h.copy.shard.Incarnation {
		return
	}
	if r.members == nil {
		h.sleep(r)
		return
	}
	if !r.names(h.broker) && !learns {
		return
	}
	if h.copy == nil || r.incarnation > h.copy.shard.Incarnation {
		h.copy = h.open(r.shard(), replica.NewDurable())
		w.note("%s begins incarnation %d", h.broker, r.incarnation)
	}
	if r.revision > h.copy.row.revision {
		h.copy.row = r
	}
	w.copies++
	h.step(&replica.Assignment{
		Revision: r.revision, Shard: r.shard(), Lineage: r.lineage, Epoch: r.epoch, Leader: r.leader, Boot: r.boot,
		Members: r.members, Instance: w.copies, Now: h.clock(), Base: r.base,
	})
}

// sleep forgets a copy of a shard that hibernates, if the row allows it. A host that
// misses it keeps a sleeper.
func (h *host) sleep(r row) {
	if c := h.copy; c != nil && c.shard.Incarnation == r.incarnation && !h.w.one(3) && r.mayForget(c) {
		h.drop()
	}
}

// forget takes a tombstone.
func (h *host) forget(through meta.Incarnation) {
	h.dead = max(h.dead, through)
	if h.up && h.copy != nil && h.copy.shard.Incarnation <= through {
		h.w.note("%s drops incarnation %d", h.broker, h.copy.shard.Incarnation)
		h.copy = nil
	}
}
