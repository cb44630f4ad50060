package group

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// Finished is how far the owner of a shard has processed it, which may be beyond its commit. It is not stored.
type Finished struct {
	Grant
	Offset meta.Offset
}

// noteFinished replaces what a member has reported. It keeps only the reports on shards that the member owns.
func (m *machine) noteFinished(c Caller, reports []Finished) {
	g, t := m.groups[c.Group], m.timers[c.Group][c.Member]
	t.finished = nil
	for _, f := range reports {
		if g.slot(c.Member, f.Grant) == nil {
			continue
		}
		if t.finished == nil {
			t.finished = map[Grant]meta.Offset{}
		}
		t.finished[f.Grant] = f.Offset
	}
}

// Finished returns what the present owners of a group's shards have reported in their last heartbeats.
func (c *Coordinator) Finished(ctx context.Context, name Name) (all []Finished, err error) {
	_, err = c.partition(name).step(ctx, name, false, func(m *machine) (*Group, error) {
		for member, t := range m.timers[name] {
			for grant, offset := range t.finished {
				if m.groups[name].slot(member, grant) != nil {
					all = append(all, Finished{grant, offset})
				}
			}
		}
		return nil, nil
	})
	return all, err
}
