package group

import (
	"context"

	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

// Survey adds the memory of each namespace's groups, and their number in its fullest partition. It leaves
// out partitions that are not loaded, or that are busy until ctx ends.
func (c *Coordinator) Survey(ctx context.Context, s *fill.Survey) {
	c.memory.Survey(s, fill.GroupMemory)
	fullest := map[string]int{}
	for i := range c.partitions {
		p, counts := &c.partitions[i], map[string]int{}
		if p.acquire(ctx) != nil {
			continue
		}
		if p.machine != nil {
			for name := range p.machine.groups {
				counts[name.Namespace]++
			}
		}
		p.release()
		for namespace, n := range counts {
			fullest[namespace] = max(fullest[namespace], n)
		}
	}
	for namespace, n := range fullest {
		fill.Add(s, fill.Groups, namespace, n, maxGroups)
	}
}
