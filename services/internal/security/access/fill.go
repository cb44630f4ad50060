package access

import (
	"strings"

	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

// Survey adds the tokens that have not expired, because the others make room. The authority may be nil.
func (a *Authority) Survey(s *fill.Survey) {
	if a == nil || a.state.Load() == nil {
		return
	}
	now, all, families := a.opts.Now(), 0, map[string]int{}
	for id, who := range a.state.Load().tokens {
		if who.expired(now) {
			continue
		}
		for strings.Count(id, ".") > 1 {
			id = parentOf(id)
		}
		all++
		families[id]++
	}
	fill.Add(s, fill.Tokens, "cluster", all, maxTokens-reservedForRoot)
	for id, n := range families {
		fill.Add(s, fill.TokenFamily, id, n, maxFamily)
	}
}
