package health

import (
	"slices"

	"github.com/varve-io/varve/services/internal/base/problem"
)

// Summary names the most severe reason to hold up rebalancing, or returns "" if there is none.
func (c Cluster) Summary() string {
	problems := slices.DeleteFunc(slices.Clone(c.Problems), func(p problem.Problem) bool { return !p.BlocksRestart })
	switch {
	case c.Offline > 0:
		return "a shard is offline"
	case len(problems) > 0:
		return problems[0].Text
	case c.UnderReplicated > 0:
		return "a shard is under-replicated"
	case c.Unarchivable > 0:
		return "a shard is unarchivable"
	}
	return ""
}
