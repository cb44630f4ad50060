package group

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file records when Kafka clients last used a group, so that unused groups can be evicted.

// usePrecision is how long commits from outside a group go on before they update [Group.Used].
const usePrecision = meta.Micros(time.Hour / time.Microsecond)

func (g *Group) ofKafka() bool { return g.Protocol == Classic || g.Protocol == Incremental }

// occupied accepts a nil group.
func (g *Group) occupied() bool { return g != nil && len(g.Members)+len(g.ClassicMembers()) > 0 }

// noteUse puts the time into a version that is about to be stored.
func (m *machine) noteUse(g *Group) *Group {
	if g.ofKafka() {
		g.Used = max(g.Used, m.time)
	}
	return g
}

// useOutdated reports whether a commit must store a version only to record its time.
func (m *machine) useOutdated(g *Group) bool {
	return g.ofKafka() && !g.occupied() && m.time-g.Used > usePrecision
}

// Unused returns the groups of a namespace in one partition that Kafka clients have used, but not since a time.
// A group of an earlier release does not know its last use, which counts as the time of the first call.
func (c *Coordinator) Unused(ctx context.Context, partition uint32, namespace string, since meta.Micros) (unused []*Group, _ error) {
	groups, err := c.Views(ctx, partition, namespace)
	for _, g := range groups {
		switch {
		case !g.ofKafka() || g.occupied():
		case g.Used != 0 && g.Used+usePrecision < since:
			unused = append(unused, g)
		case g.Used == 0 && err == nil:
			_, err = c.partitions[partition].step(ctx, g.Name, false, func(m *machine) (*Group, error) {
				if m.groups[g.Name] != g || !m.useOutdated(g) {
					return nil, nil
				}
				return m.noteUse(m.edit(g.Name)), nil
			})
		}
	}
	return unused, err
}
