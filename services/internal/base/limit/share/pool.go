package share

import (
	"sync"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

// leastPart is the fraction of the limit that a namespace may hold whatever the others do.
const leastPart = 64

// Pool shares a limit among namespaces. A namespace may use the limit less three quarters
// of what the others use. One that is alone gets all of it, a quarter of the rest is always left
// for the next, and all together stay near four thirds of the limit.
type Pool struct {
	Limit int64 // Zero means no limit.
	// Account is charged for all namespaces. If it may not grow, neither may they. It may be nil.
	Account *memory.Account

	mu   sync.Mutex
	used map[string]int64
	// total counts each namespace for at most twice the limit. Not all growth can be refused, so
	// one can use more, and must not make the others overflow.
	total int64
	// capped counts each namespace for at most the limit, so that one that has
	// exceeded it does not take the part of the others.
	capped int64
}

// Add changes what a namespace uses.
func (p *Pool) Add(namespace string, bytes int64) {
	if bytes == 0 {
		return
	}
	p.Account.Add(bytes)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used == nil {
		p.used = map[string]int64{}
	}
	own := p.used[namespace]
	p.total += min(own+bytes, 2*p.Limit) - min(own, 2*p.Limit)
	p.capped += min(own+bytes, p.Limit) - min(own, p.Limit)
	if p.used[namespace] = own + bytes; own+bytes == 0 {
		delete(p.used, namespace)
	}
}

// Admits reports whether a namespace may grow by some bytes.
func (p *Pool) Admits(namespace string, bytes int64) bool {
	u := p.Usage(namespace)
	return !u.Limited || u.Bytes+bytes <= u.Limit
}

// Usage is what a namespace holds of a pool, and what it may hold given the others.
type Usage struct {
	Bytes, Limit int64
	Limited      bool
}

// Usage returns the part of a namespace.
func (p *Pool) Usage(namespace string) Usage {
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.used[namespace]
	part := p.Limit - (p.capped-min(own, p.Limit))*3/4
	if free := p.Account.Allowance() - p.Account.Used(); free < part-own {
		part = own + free
	}
	return Usage{Bytes: own, Limit: max(part, p.Limit/leastPart), Limited: p.Limit != 0}
}

// Overflows reports whether a namespace uses more than its part of twice the limit.
func (p *Pool) Overflows(namespace string) bool {
	if p.Limit == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.used[namespace]
	return own > 2*p.Limit/leastPart && own+(p.total-min(own, 2*p.Limit))*3/4 > 2*p.Limit
}
