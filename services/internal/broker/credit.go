package broker

import (
	"cmp"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/peer"
)

// credit is what keeps brokers with smaller logs from being filled to the brim: a log that
// can't take what stands before an archive mark could never be given room by it.
//
//	follower: a quarter of its log is left -> says so to all; says so again when there is more
//	leader:   no new batch while a quorum needs one that says so, nor beyond what that quarter
//	          can take of everybody's batches under way; and nothing is sent there that a
//	          quorum can do without: it would be used up by what others have room for
type credit struct {
	// What the others were told of this broker's log:
	told      atomic.Bool
	toldLimit atomic.Int64

	reaches func(meta.BrokerID) bool // set before there is anybody to send to

	mu    sync.Mutex
	full  map[meta.BrokerID]bool
	limit map[meta.BrokerID]int64 // bytes; less than its registration says where its disk is small
	under int64                   // bytes of batches on their way to other copies
	moved chan struct{}           // closed when something changed; nil while nobody waits
}

const (
	fullShare = 4 // a log is full for others when less than this part of it is left
	leaders   = 4 // at least, between whom that part is shared
)

// set notes what another broker said of its log, and reports whether that is new.
func (c *credit) set(id meta.BrokerID, full bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full == nil {
		c.full = map[meta.BrokerID]bool{}
	}
	if was, ok := c.full[id]; ok && was == full {
		return false
	}
	c.full[id] = full
	c.wake()
	return true
}

// bound notes another broker's limit.
func (c *credit) bound(id meta.BrokerID, limit int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limit == nil {
		c.limit = map[meta.BrokerID]int64{}
	}
	c.limit[id] = limit
}

func (c *credit) anyFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, full := range c.full {
		if full {
			return true
		}
	}
	return false
}

// wake lets those who wait look again. c.mu is held.
func (c *credit) wake() {
	if c.moved != nil {
		close(c.moved)
		c.moved = nil
	}
}

func (c *credit) giveBack(bytes int64) {
	if bytes == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.under -= bytes
	c.wake()
}

// try books bytes for a batch, or returns what to wait for.
func (c *credit) try(bytes, most int64, others []meta.BrokerID) (wait <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	open, full := c.count(others)
	// One that waits for copies out of reach, and not for room, may as well wait for them.
	if (open > (len(others)+1)/2 || full == 0) && (c.under == 0 || c.under+bytes <= most) {
		c.under += bytes
		return nil
	}
	if c.moved == nil {
		c.moved = make(chan struct{})
	}
	return c.moved
}

// count is how many of a shard's copies have room, this one included, and how many have
// none, of those in reach. c.mu is held.
func (c *credit) count(others []meta.BrokerID) (open, full int) {
	open = 1 // this copy's own log was asked before
	for _, id := range others {
		switch {
		case !c.reaches(id):
		case c.full[id]:
			full++
		default:
			open++
		}
	}
	return open, full
}

// spares reports whether a copy without room can be left behind.
func (c *credit) spares(id meta.BrokerID, others []meta.BrokerID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.full[id] {
		return false
	}
	open, _ := c.count(others)
	return open > (len(others)+1)/2
}

// share books room for a batch with a quorum of the shard's copies, or returns what to wait
// for. What is booked is given back with the answer.
func (s *shard) share(bytes int64) (booked int64, wait <-chan struct{}) {
	s.mu.Lock()
	var others []meta.BrokerID
	if s.others != nil && s.row.Members > 1 {
		others = s.others.brokers
	}
	s.mu.Unlock()
	if len(others) == 0 || s.b.network == nil {
		return 0, nil
	}
	c := &s.b.credit
	if wait := c.try(bytes, s.b.flight(), others); wait != nil {
		return 0, wait
	}
	return bytes, nil
}

// flight is how many bytes of batches this broker may have on their way to others.
func (b *Broker) flight() int64 {
	least, near := b.opts.Log.Budget, b.registry.All()
	b.credit.mu.Lock()
	defer b.credit.mu.Unlock()
	for _, row := range near {
		if limit := cmp.Or(b.credit.limit[row.ID], row.Capacity); limit > 0 && (least == 0 || limit < least) {
			least = limit
		}
	}
	return least / fullShare / int64(max(leaders, len(near)))
}

// tellRoom tells the others when this broker's log fills up, and when it has room again;
// or again what they were told.
func (b *Broker) tellRoom(again bool) {
	full, limit := b.full()
	if other := b.credit.toldLimit.Swap(limit) != limit; b.credit.told.Swap(full) != full || other || again {
		for _, row := range b.registry.All() {
			b.tell(row.ID, full, limit)
		}
	}
}

func (b *Broker) full() (full bool, limit int64) {
	left, all, limit := b.log.Room()
	return left < all/fullShare, limit
}

const tellEvery = 5 * time.Second

// tell sends a notice: u8 the log is full | u64 the clock | u64 the log's limit.
func (b *Broker) tell(to meta.BrokerID, full bool, limit int64) {
	if to != b.self.Broker {
		notice := []byte{map[bool]byte{true: 1}[full]}
		notice = binary.LittleEndian.AppendUint64(notice, uint64(meta.MicrosOf(b.opts.Now())))
		b.network.Send(to, peer.Message{Kind: peer.KindNotice, Body: binary.LittleEndian.AppendUint64(notice, uint64(limit))})
	}
}

// heed takes a notice.
func (b *Broker) heed(from meta.BrokerID, notice []byte) {
	b.wallClock.Observe(from, meta.Micros(binary.LittleEndian.Uint64(notice[1:])))
	b.credit.bound(from, int64(binary.LittleEndian.Uint64(notice[9:])))
	if b.credit.set(from, notice[0] != 0) {
		b.hurry.Store(true) // it may have been left behind
		b.kick()
	}
}
