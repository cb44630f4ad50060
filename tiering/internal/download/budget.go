package download

import "sync/atomic"

const (
	// uncachedBudget is the budget for reservations where there is no cache, as in a command.
	uncachedBudget = 128 << 20
	// smallReservation is the largest reservation that may use the last quarter of the budget.
	smallReservation = 512 << 10
)

// account is one scan's use of the budget for read-ahead. The cache's mutex guards bytes and closed.
//
// All accounts together may have three quarters of the cache, and each no more than what is still free
// of that. So a few scans read far ahead and many read a little ahead, and a scan that starts later finds
// memory whatever the others have taken.
type account struct {
	bytes   int64       // Of all its shares.
	closed  bool        // Its shares were given back, and it gets no more.
	evicted atomic.Bool // A piece was evicted before a reader asked for it.
}

// share is the memory of one piece or result that its reader has not asked for yet. The zero value is no share.
type share struct {
	owner *account
	bytes int64
}

// budget is the memory for all shares.
func (c *Cache) budget() int64 { return c.limit / 4 * 3 }

// freeBudget returns how much of the budget is not in use.
func (c *Cache) freeBudget() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.budget() - c.ahead
}

// take gives an account a share, if there is enough memory. The caller holds c.mu.
func (c *Cache) take(owner *account, bytes int64) (share, bool) {
	return c.takeFrom(c.budget(), owner, bytes)
}

func (c *Cache) takeFrom(budget int64, owner *account, bytes int64) (share, bool) {
	if owner.closed {
		return share{}, false
	}
	if owner.bytes+bytes > budget-c.ahead {
		return share{}, false
	}
	owner.bytes += bytes
	c.ahead += bytes
	return share{owner, bytes}, true
}

// canTakeAll reports whether an account can take several shares of some bytes in total. They count twice,
// because each share also reduces what is free. The caller holds c.mu.
func (c *Cache) canTakeAll(owner *account, bytes int64) bool {
	return owner.bytes+2*bytes <= c.budget()-c.ahead
}

// giveBack returns a share, if there is one, to the budget and clears it. The caller holds c.mu.
func (c *Cache) giveBack(s *share) {
	if s.owner != nil && !s.owner.closed {
		s.owner.bytes -= s.bytes
		c.ahead -= s.bytes
	}
	*s = share{}
}

// closeAccount returns all shares of an account to the budget. The caller holds c.mu.
func (c *Cache) closeAccount(owner *account) {
	c.ahead -= owner.bytes
	owner.bytes = 0
	owner.closed = true
}

// reserve takes a share for memory that is held outside the cache, and evicts as much.
func (c *Cache) reserve(owner *account, bytes int64) (share, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	budget := c.budget()
	if c.limit < 0 {
		budget = uncachedBudget
	}
	// Bulk reads of blocks and objects leave some of the budget for replays and lookups.
	if bytes > smallReservation && c.reserved+bytes > budget*3/4 {
		return share{}, false
	}
	s, ok := c.takeFrom(budget, owner, bytes)
	if !ok {
		return share{}, false
	}
	c.reserved += bytes
	c.evict()
	return s, true
}

// unreserve returns a share that [Cache.reserve] gave, if there is one, and clears it.
func (c *Cache) unreserve(s *share) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved -= s.bytes
	c.giveBack(s)
}
