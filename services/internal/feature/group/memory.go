package group

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

// This file keeps the groups of a namespace within their part of the coordinator's memory.

// The memory of a shard and of an invited member, which the size of a record does not show.
const slotBytes, invitedBytes = 40, 256

// ErrNoMemory refuses the growth of a group whose namespace has used its part.
var ErrNoMemory = meta.Errorf(meta.ErrExhausted, "no memory for the group")

// Memory returns what the groups of a namespace hold on this broker.
func (c *Coordinator) Memory(namespace string) share.Usage { return c.memory.Usage(namespace) }

// Pool returns the memory of the groups, for transactional ids to share.
func (c *Coordinator) Pool() *share.Pool { return &c.memory }

// account updates what a group counts toward the memory of its namespace.
func (m *machine) account(name Name) {
	bytes := m.sizes[name]
	if g := m.groups[name]; g != nil {
		bytes += slotBytes * g.shards()
	}
	if c := m.classic[name]; c != nil {
		bytes += invitedBytes * len(c.invited)
		for _, member := range c.joined() {
			bytes += member.offersBytes()
		}
	}
	m.setCounted(name, bytes)
}

func (m *machine) setCounted(name Name, bytes int) {
	m.memory.Add(name.Namespace, int64(bytes-m.counted[name]))
	m.counted[name] = bytes
	if bytes == 0 {
		delete(m.counted, name)
	}
}

// admitBytes refuses the growth of a group whose namespace has used its part.
func (m *machine) admitBytes(name Name, growth int) error {
	if growth <= 0 || m.memory.Admits(name.Namespace, int64(growth)) {
		return nil
	}
	return meta.Errorf(ErrNoMemory, "group %s cannot grow, because the groups of its namespace have used their part of the coordinator's memory: "+
		"delete groups, use smaller subscriptions, or raise --memory-limit", name)
}

// admitRebalance is admitBytes for members that the group has already. They go on up to twice the part.
func (m *machine) admitRebalance(name Name, growth int) error {
	if !m.memory.Overflows(name.Namespace) {
		return nil
	}
	return m.admitBytes(name, growth)
}

// admitVersion is admitBytes for the next version of a group.
func (m *machine) admitVersion(g *Group) error {
	if m.memory.Admits(g.Name.Namespace, 1) {
		return nil // It exceeds the limit by at most one record.
	}
	return m.admitBytes(g.Name, len(record{m.lineage, g}.encode())-m.sizes[g.Name])
}
