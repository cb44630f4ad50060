package health

// Summary names the most severe kind of problem, or returns "" if the cluster is healthy.
func (c Cluster) Summary() string {
	switch {
	case c.Offline > 0:
		return "a shard is offline"
	case len(c.Problems) > 0:
		return c.Problems[0]
	case c.UnderReplicated > 0:
		return "a shard is under-replicated"
	case c.Unarchivable > 0:
		return "a shard is unarchivable"
	}
	return ""
}
