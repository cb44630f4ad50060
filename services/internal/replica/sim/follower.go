package sim

import "github.com/varve-io/varve/meta"

// readFollower checks what a client would get from a follower that offers itself for reads.
func (t *truth) readFollower(h *host, c *held) {
	if _, ok := c.r.Follows(); !ok {
		return
	}
	t.w.report.FollowerReads++
	v, tail := c.r.Durable().View(), t.next
	if v.Commit < meta.LSN(len(t.log)) {
		tail = t.log[v.Commit].Offset
	}
	switch {
	case c.r.Durable().Stranger():
		t.w.violation("%s serves reads from an untrusted replica", h.broker)
	case v.Committed != tail:
		t.w.violation("%s serves reads up to offset %d, but LSN %d was committed at offset %d", h.broker, v.Committed, v.Commit, tail)
	case v.Commit > c.base && (int(v.Commit) > len(t.log) || v.Commit > c.last() || factOf(&c.log[v.Commit-c.base-1]) != t.log[v.Commit-1]):
		t.w.violation("%s serves LSN %d, which is not the committed entry", h.broker, v.Commit)
	}
}
