package memory

import (
	"math"
	"sync/atomic"
)

// These are percentages of the soft limit. Work and caches borrow only below SlowAt, so load alone does not
// make the broker refuse streams or sessions.
const SlowAt, RefuseStreamsAt, RefuseSessionsAt = 75, 85, 90

// leastOfShare is the fraction of its share that a row of work or a cache keeps when the heap is full. The
// row Garbage has space for all of these.
const leastOfShare = 4

// Controller holds the accounts of one broker, and lends what one does not use to the others. It is safe
// for concurrent use. A nil controller has nil accounts, which limit nothing.
type Controller struct {
	table    Table
	accounts [uses]*Account

	// These fields belong to Step.
	lastLive, lastCharged atomic.Int64
}

// NewController returns a controller whose accounts are empty.
func NewController(t Table) *Controller {
	c := &Controller{table: t}
	for use, row := range t.Rows {
		c.accounts[use] = &Account{controller: c, row: row}
	}
	return c
}

// Account returns the account of a row.
func (c *Controller) Account(use Use) *Account {
	if c == nil {
		return nil
	}
	return c.accounts[use]
}

// Each calls f for every account.
func (c *Controller) Each(f func(Use, *Account)) {
	for use, a := range c.accounts {
		f(Use(use), a)
	}
}

// Step takes a measurement of the live heap. It charges what the accounts do not explain to the row Catalog,
// shrinks the caches that hold too much, and admits the waiting work that now fits. It reports whether that
// row limits the others, in which case the caller should see that the measurement does not become old.
func (c *Controller) Step(liveHeap int64) (short bool) {
	if c == nil || c.table.Limit == 0 {
		return false
	}
	charged := int64(0)
	for use, a := range c.accounts {
		a.sample()
		if Use(use) != Catalog {
			charged += a.Used()
		}
	}
	// The heap is measured by a collection, at some time since the last step. Until the next one, the
	// measurement includes work that has ended, and says nothing new.
	before := c.lastCharged.Swap(charged)
	if c.lastLive.Swap(liveHeap) != liveHeap {
		c.accounts[Catalog].used.Store(max(liveHeap-max(charged, before), 0))
	}
	for _, a := range c.accounts {
		a.shrink()
		a.admitWaiting()
	}
	return c.accounts[Catalog].Used() > c.lendable()/2
}

// usable is the most that all rows on the heap may hold together.
func (c *Controller) usable() int64 { return c.table.Heap - c.table.Rows[Garbage].Share }

// lendable is the use of the heap up to which work and caches may borrow.
func (c *Controller) lendable() int64 { return c.table.Heap / 100 * SlowAt }

// allowance returns what an account may hold, given what the others hold now.
func (c *Controller) allowance(a *Account) int64 {
	switch k := a.row.kind; {
	case k == state && c.table.Limit == 0:
		return Unlimited
	case k == reserved, k == measured, k == fixed, c.table.Limit == 0:
		return a.row.Max
	}
	others := int64(0)
	for _, other := range c.accounts {
		if other != a {
			others += other.claimAgainst(a.row.kind)
		}
	}
	if a.row.kind == state {
		// The maximum of such a row applies to each namespace, and package share enforces it.
		return max(c.usable()-others, a.row.Share)
	}
	own := min(c.usable()-others, a.row.Share)
	borrowed := c.lendable() - others
	return min(max(own, borrowed, a.row.Share/leastOfShare), a.row.Max)
}

// claimAgainst returns how much of the heap an account keeps from a row of the given kind.
func (a *Account) claimAgainst(k kind) int64 {
	used := a.Used()
	switch {
	case k == state && (a.row.kind == work || a.row.kind == cache):
		return 0 // It gives back what the state takes.
	case k == state && (a.row.kind == state || a.row.kind == fixed):
		return max(used, a.row.Share) // State would never give that share back.
	case k == work && a.row.kind == cache:
		return min(used, a.row.Share/leastOfShare)
	}
	return used
}

// Connections returns how many connections of clients a broker keeps. There is a bound only while the heap is
// nearly full, because nothing is charged for the buffers and goroutines of a connection.
func (c *Controller) Connections() int {
	const connectionBytes = 128 << 10
	if c == nil || c.table.Limit == 0 || c.lastLive.Load() < c.table.Heap/100*RefuseStreamsAt {
		return math.MaxInt
	}
	return int(c.table.Limit / connectionBytes)
}
