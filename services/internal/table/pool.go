package table

import "sync"

// pool shares a limit on memory among namespaces. A namespace may use the limit less three quarters
// of what the others use. One that is alone gets all of it, a quarter of the rest is always left
// for the next, and all together stay below four thirds of the limit.
type pool struct {
	limit int64 // Zero means no limit.

	mu   sync.Mutex
	used map[string]int64
	// total counts each namespace for at most twice the limit. Small indexes are never given up, so
	// one that has many of them can use more, and must not make the others overflow.
	total int64
	// capped counts each namespace for at most the limit, so that one whose plain appends have
	// exceeded it does not take the part of the others.
	capped int64
}

// add changes what a namespace uses.
func (p *pool) add(namespace string, bytes int64) {
	if p.limit == 0 || bytes == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used == nil {
		p.used = map[string]int64{}
	}
	own := p.used[namespace]
	p.total += min(own+bytes, 2*p.limit) - min(own, 2*p.limit)
	p.capped += min(own+bytes, p.limit) - min(own, p.limit)
	if p.used[namespace] = own + bytes; own+bytes == 0 {
		delete(p.used, namespace)
	}
}

// admits reports whether a namespace may grow by some bytes.
func (p *pool) admits(namespace string, bytes int64) bool {
	if p.limit == 0 {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.used[namespace]
	return own+bytes+(p.capped-min(own, p.limit))*3/4 <= p.limit
}

// overflows reports whether a namespace uses more than its part of twice the limit.
func (p *pool) overflows(namespace string) bool {
	if p.limit == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.used[namespace]
	return own+(p.total-min(own, 2*p.limit))*3/4 > 2*p.limit
}
