package share

import (
	"maps"
	"slices"

	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

// Survey adds what each namespace holds of its part.
func (p *Pool) Survey(s *fill.Survey, l fill.Limit) {
	p.mu.Lock()
	namespaces := slices.Collect(maps.Keys(p.used))
	p.mu.Unlock()
	for _, namespace := range namespaces {
		if u := p.Usage(namespace); u.Limited {
			fill.Add(s, l, namespace, u.Bytes, u.Limit)
		}
	}
}
