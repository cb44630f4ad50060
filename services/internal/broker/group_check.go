package broker

import (
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Deleting a group also removes its stamp from the shard, or finds that there is none yet. The stamp
// therefore cannot refuse a commit that the coordinator has allowed before the deletion. Instead,
// the leader accepts a commit only if it has led the shard, and has seen no deletion, since the
// coordinator was asked.

// ErrCheckAgain says that a commit was not applied, and needs a new stamp from the coordinator.
var ErrCheckAgain = errors.New("a group may have been deleted since the commit was checked: try again")

// BeginCheck returns a value for [Commit.Checked].
func (b *Broker) BeginCheck() uint64 { return b.terms.events.Add(1) }

// refuseOutdated notes the deletion of a group, and refuses a commit that was checked too early.
// s.mu is held.
func (s *shard) refuseOutdated(p *replica.Propose) error {
	if p.Forget {
		if t := s.b.terms.find(s.id); t != nil && t.s == s {
			t.undisturbed = s.b.terms.events.Add(1)
		}
	}
	if p.Detail == nil || p.Detail.Checked == 0 {
		return nil
	}
	if t, err := s.termLocked(); err != nil || t.undisturbed > p.Detail.Checked {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: %w", s.id, ErrCheckAgain)
	}
	return nil
}
