package archive

import "github.com/varve-io/varve/services/internal/base/limit/fill"

// Survey adds what the states of each namespace hold of the log. It looks at every shard.
func (a *Archiver) Survey(s *fill.Survey) {
	sizes := a.stateSizes()
	p, _ := sizes.pool(a.gate.capacity.Load())
	for name := range sizes {
		if u := p.Usage(name.Account()); !name.Internal() {
			fill.Add(s, fill.LogState, name.Namespace, u.Bytes, u.Limit)
		}
	}
}
