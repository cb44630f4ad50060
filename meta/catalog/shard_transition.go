package catalog

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Granted is the row that grants the next epoch of a shard. form is the replica
// set of a shard that has none (just created, or hibernating); for a served one it
// must be nil: its members are copied from the row as they stand there. Pure.
func Granted(row ShardRow, leader meta.Member, boot meta.BootNonce, form []meta.Member) (ShardRow, error) {
	if boot == 0 {
		return ShardRow{}, meta.Invalidf("shard %s: a grant needs the leader's boot nonce", row.ID)
	}
	if row.State == ShardFilling {
		return ShardRow{}, errFilling(row)
	}
	next := row
	next.Members = slices.Clone(row.Members)
	if row.State != ShardServed {
		next.Members = sorted(form)
		next.State, next.NextExpiry = ShardServed, 0
		next.Committed, next.End = max(row.Committed, row.End), 0
	} else if form != nil {
		return ShardRow{}, meta.Invalidf("shard %s has members already: a grant never changes them", row.ID)
	}
	next.Epoch = row.Epoch + 1
	next.Leader, next.Boot = leader, boot
	if err := next.validate(); err != nil {
		return ShardRow{}, err
	}
	return next, nil
}

// Grant writes [Granted], comparing the revision the row was read at. Errors:
// meta.ErrConflict (read again), meta.ErrUnknown (call Settle with the row that
// was read and the one returned).
func (x Shards) Grant(ctx context.Context, row ShardRow, leader meta.Member, boot meta.BootNonce, form []meta.Member) (ShardRow, error) {
	next, err := Granted(row, leader, boot, form)
	if err != nil {
		return ShardRow{}, err
	}
	if x.c.opt.Twins.GrantFromRegistrations {
		if next, err = x.membersFromRegistrations(ctx, next); err != nil {
			return ShardRow{}, err
		}
	}
	return x.write(ctx, row, next, x.c.opt.Twins.GrantUnguarded)
}

// membersFromRegistrations is what a grant must never do.
func (x Shards) membersFromRegistrations(ctx context.Context, row ShardRow) (ShardRow, error) {
	brokers, err := x.c.Brokers().List(ctx)
	for _, b := range brokers {
		for i, m := range row.Members {
			if m.Broker == b.ID {
				row.Members[i].Storage = b.Storage
			}
		}
		if row.Leader.Broker == b.ID {
			row.Leader.Storage = b.Storage
		}
	}
	return row, err
}

// write replaces a row that was read by its successor.
func (x Shards) write(ctx context.Context, row, next ShardRow, unguarded bool, also ...kvstore.Op) (ShardRow, error) {
	if err := next.validate(); err != nil {
		return ShardRow{}, err
	}
	t := kvstore.Transaction{Then: append(rewrite(&row, &next, false), also...)}
	if !unguarded {
		t.If = kvstore.Unchanged(shardKey(row.ID), row.Revision, encodeShard(row))
	}
	r, err := x.c.commit(ctx, t)
	if err != nil {
		return next, err
	}
	if !r.Applied {
		if _, there := r.Found[shardKey(row.ID)]; !there {
			return ShardRow{}, meta.Errorf(meta.ErrNotFound, "shard %s no longer exists: its stream was deleted", row.ID)
		}
		return ShardRow{}, meta.Errorf(meta.ErrConflict, "shard %s was changed by another request since it was read", row.ID)
	}
	next.Revision = r.Revision
	return next, nil
}

// ChangeMembers replaces the members, at the word of the epoch's leader, who must
// stay one. The caller has made sure of the joint majorities before. Errors as in Grant.
func (x Shards) ChangeMembers(ctx context.Context, row ShardRow, by meta.Member, boot meta.BootNonce, members []meta.Member, committed meta.LSN) (ShardRow, error) {
	if row.State != ShardServed || row.Leader != by || row.Boot != boot {
		return ShardRow{}, meta.Errorf(meta.ErrConflict, "shard %s: only the leader of epoch %d, %s, may change its members", row.ID, row.Epoch, row.Leader)
	}
	next := row
	next.Members = sorted(members)
	next.Committed = max(row.Committed, committed)
	return x.write(ctx, row, next, false)
}

// Hibernate takes the replica set away from a shard whose leader has closed the epoch and put all of it in the
// bucket: base is that manifest, end the epoch's last LSN, and expiry when retention by age must wake it (0: never).
// The same transaction stores the notes for the shard's feeds. Errors as in Grant.
func (x Shards) Hibernate(
	ctx context.Context, row ShardRow, by meta.Member, boot meta.BootNonce, base Base, end meta.LSN, expiry meta.Micros, notes ...FeedBacklog,
) (ShardRow, error) {
	var also []kvstore.Op
	for _, note := range notes {
		also = append(also, note.put())
	}
	if row.State != ShardServed || row.Leader != by || row.Boot != boot {
		return ShardRow{}, meta.Errorf(meta.ErrConflict, "shard %s: only the leader of epoch %d, %s, may hibernate it", row.ID, row.Epoch, row.Leader)
	}
	if end < row.Committed || base.Through > end {
		return ShardRow{}, meta.Invalidf("shard %s: end %d is below what is committed (%d) or below the base (%d)", row.ID, end, row.Committed, base.Through)
	}
	next := row
	next.State, next.Base, next.End, next.NextExpiry = ShardHibernating, base, end, expiry
	next.Committed = max(row.Committed, end)
	next.Leader, next.Boot, next.Members = meta.Member{}, 0, nil
	if !row.inherits() {
		return x.write(ctx, row, next, false, also...)
	}
	timeline, err := x.c.Timelines().Get(ctx, row) // the base that proves one of its forks is replaced now
	if err != nil {
		return ShardRow{}, err
	}
	return x.write(ctx, row, next, false, append(also, ShardTimeline{row.ID, timeline}.put())...)
}

// Abandonment is an operator's word that a shard goes on from what one copy, or
// the bucket, still has.
type Abandonment struct {
	// Survivor is the copy the shard goes on from, under the storage id its
	// directory has now; it becomes the lone member.
	Survivor meta.Member
	Boot     meta.BootNonce
	Base     Base // what it goes on from when it holds no log
	// CanServe is the caller's finding, from asking every copy, that a majority of
	// the row's members could still elect a leader. Then the abandon is refused. The
	// catalog has nothing to find that out with: whoever calls must have asked.
	CanServe bool
	Why      string // what CanServe rests on, for the error
	// Shared is the offset below which the next lineage is proven to have the same records as
	// the row's. See [Timelines.Get].
	Shared meta.Offset
	// Kept is the end of the records that the next lineage takes over from a replica, proven or not.
	Kept meta.Offset
	// Root is set if packs may hold slices of the shard. It is [Packs.Root] as it was read
	// before the bucket was. The abandon then adds a [PackCut], and is a meta.ErrConflict if
	// another root has been committed since, because that one may lack the mark.
	Root *PackRoot
	// Continues is the mark that the cut names.
	Continues Base
}

// Abandoned is the row that re-forms a shard: next lineage, next epoch, one
// member. Pure.
func Abandoned(row ShardRow, a Abandonment) (ShardRow, error) {
	switch {
	case row.State != ShardServed:
		return ShardRow{}, meta.Invalidf("shard %s is %s: there is nothing to abandon", row.ID, row.State)
	case a.CanServe:
		return ShardRow{}, meta.Invalidf("shard %s can still be served by its members (%s): start those brokers instead", row.ID, a.Why)
	case a.Boot == 0:
		return ShardRow{}, meta.Invalidf("shard %s: abandoning needs the boot nonce of the replica that continues", row.ID)
	case row.Lineage.Counter() == ^uint32(0):
		return ShardRow{}, meta.Invalidf("shard %s has no lineage left in generation %d", row.ID, row.Lineage.Generation())
	}
	next := row
	next.Lineage, next.Epoch = row.Lineage+1, row.Epoch+1
	next.Members, next.Leader, next.Boot = []meta.Member{a.Survivor}, a.Survivor, a.Boot
	next.Committed = 0 // what was committed in the old lineage may be what is given up
	if !a.Base.IsZero() {
		next.Base = a.Base
	}
	return next, next.validate()
}

// Abandon writes [Abandoned], comparing the row's revision. Errors as in Grant.
func (x Shards) Abandon(ctx context.Context, row ShardRow, a Abandonment) (ShardRow, error) {
	next, err := Abandoned(row, a)
	if err != nil {
		return ShardRow{}, err
	}
	timeline, err := x.c.Timelines().Get(ctx, row)
	if err != nil {
		return ShardRow{}, err
	}
	guarded, ops, err := x.c.Packs().withCut(next, a)
	if err != nil {
		return ShardRow{}, err
	}
	timeline = next.timeline(timeline.Branch(next.Lineage, 0, a.Shared))
	if a.Kept > a.Shared {
		timeline.Forks[len(timeline.Forks)-1].Kept = a.Kept
	}
	return guarded.Shards().write(ctx, row, next, false, append(ops, ShardTimeline{row.ID, timeline}.record()...)...)
}

// Filled ends [ShardFilling]: the shard sleeps, and goes on from a base. Errors as in Grant.
func (x Shards) Filled(ctx context.Context, row ShardRow, lineage meta.Lineage, epoch meta.Epoch, base Base) (ShardRow, error) {
	if row.State != ShardFilling {
		return row, meta.Invalidf("shard %s is %s: there is nothing to fill", row.ID, row.State)
	}
	next := Asleep(row.ID, lineage, epoch, base)
	if epoch == 0 { // there was nothing
		next = ShardRow{ID: row.ID, State: ShardCreated, Lineage: row.Lineage}
	}
	return x.write(ctx, row, next, false)
}

// NoteCommitted raises the row's "committed to at least". Errors as in Grant.
func (x Shards) NoteCommitted(ctx context.Context, row ShardRow, lsn meta.LSN) (ShardRow, error) {
	if lsn <= row.Committed {
		return row, nil
	}
	next := row
	next.Committed = lsn
	return x.write(ctx, row, next, false)
}

// Stop replaces a row that has lost changes with [ShardRow.Stopped]. Errors are as in [Shards.Grant].
func (x Shards) Stop(ctx context.Context, row ShardRow, self meta.Member, lineage meta.Lineage, epoch meta.Epoch) error {
	_, err := x.write(ctx, row, row.Stopped(self, lineage, epoch), false)
	return err
}

// Stopped returns the row of a shard that is offline until it is abandoned. It has at least the given lineage
// and epoch, and members without a quorum: all but self get storage ids that no directory has, and so does
// self if it is the only one.
func (s ShardRow) Stopped(self meta.Member, lineage meta.Lineage, epoch meta.Epoch) ShardRow {
	next := s
	next.State = ShardServed
	next.Lineage = max(s.Lineage, lineage)
	next.Epoch = max(s.Epoch, epoch, 1)
	next.Committed = max(s.Committed, s.End)
	next.End = 0
	next.NextExpiry = 0
	next.Boot = 0

	members := sorted(s.Members)
	if _, member := s.Member(self.Broker); !member {
		members = sorted(append(members[:min(len(members), MaxMembers-1)], meta.Member{Broker: self.Broker}))
	}
	for i, m := range members {
		if m != self || len(members) == 1 {
			_, _ = rand.Read(members[i].Storage[:]) // It never fails.
		}
	}
	next.Members = members
	next.Leader, _ = next.Member(self.Broker)
	return next
}
