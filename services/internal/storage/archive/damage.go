package archive

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// The catalog has a note for each shard that is known to be damaged, so that the status shows it whether or
// not the shard has a replica, and so that its leader tries a repair that loses nothing.

// DamageAdvice says what to do about a damaged shard.
func DamageAdvice(id meta.ShardID) string {
	if id.Stream.Internal() {
		return "put the object back or run `varve cluster repair`"
	}
	return fmt.Sprintf("put the object back or run `varve stream repair %s`", id.Stream)
}

// publish writes the note of a loss unless the shard has one. After a failure the next reader tries again.
func (l *Losses) publish(ctx context.Context, what suspicion, lost *lossError) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lossTimeout)
	defer cancel()
	_ = l.a.opts.Catalog.Damage().Note(ctx, catalog.Damage{Shard: lost.shard, Offset: what.offset, State: catalog.DamageSuspected, Why: lost.what()})
}

// reconsider has a noted shard examined again, because the damage that this broker knew of has ended.
func (l *Losses) reconsider(ctx context.Context, id meta.ShardID) {
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	if note, err := l.a.opts.Catalog.Damage().OfShard(ctx, id); err == nil && note.State == catalog.DamageLost {
		note.State = catalog.DamageSuspected
		_ = l.a.opts.Catalog.Damage().Note(ctx, note) // Notes are also checked periodically.
	}
}

// Mend examines a noted shard, repairs it if that loses nothing, and updates the note. It only makes a
// few requests while a known loss persists.
func (a *Archiver) Mend(ctx context.Context, note catalog.Damage) error {
	if note.State == catalog.DamageLost {
		if lost, err := a.losses.lookForObject(ctx, note.Shard, suspicion{offset: note.Offset, corrupt: true}); err != nil || lost != nil {
			return err
		}
	}
	_, err := a.RepairWith(ctx, note.Shard, RepairOptions{Apply: true, lossless: true})
	return err
}

// updateNote records what a repair has left.
func (a *Archiver) updateNote(ctx context.Context, was catalog.Damage, r Repaired) error {
	note := was
	note.State, note.Why, note.Offset = catalog.DamageLost, r.why, r.GivenUp.First
	switch {
	case !r.Applied && (r.StateLost || r.GivenUp != tiering.OffsetRange{}):
	case len(r.Gaps) > 0 && (!r.Applied || !r.GapsGivenUp):
		note.Offset = r.Gaps[0].First
	case !r.Applied && r.changes():
		note.State, note.Offset = catalog.DamageSuspected, r.at
	default:
		a.losses.forget(was.Shard)
		if was.Revision == 0 {
			return nil
		}
		return a.opts.Catalog.Damage().Clear(ctx, was)
	}
	if note == was {
		return nil
	}
	return a.opts.Catalog.Damage().Note(ctx, note)
}
