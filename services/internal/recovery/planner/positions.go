package planner

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Shards are archived at different moments, so the bucket may have a position and lack the output that its consumer
// wrote before the commit. This file sets each group and queue back to a position that was committed before the
// horizon, which is a time before which the bucket has everything of all shards.
//
// The brokers' own positions stay. Those of feeds cover only archived copies.

// setsBack reports whether the plan has to set positions back. A snapshot has its own.
func (b *basis) setsBack() bool {
	return !b.Exact && (b.opts.Goal.restores() || b.opts.Goal == ToAdopt)
}

// readArchived must precede the listings, because a running cluster goes on to archive more.
func (in *inventory) readArchived(ctx context.Context) (err error) {
	if in.opts.Snapshot == "" && in.setsBack() {
		in.archived, err = owner.ReadArchived(ctx, in.source.Bucket())
	}
	return err
}

// earliestHorizon is the horizon of a cluster that has recorded none yet. It precedes every commit.
const earliestHorizon meta.Micros = 1

// horizon returns that of a generation, or 0 if none is known.
func (b *basis) horizon(generation uint32) meta.Micros {
	horizon := b.archived[generation].Before
	for _, s := range b.Snapshots {
		if s.ID.Generation == generation && len(s.Missing) == 0 {
			horizon = max(horizon, s.Created)
		}
	}
	for _, c := range b.Claims {
		// Such a cluster records its horizon soon after its first commit, so its beginning is not long ago.
		if c.Generation == generation && c.Level >= catalog.KnownFeatures()[catalog.FeatureSafeDefaults] {
			horizon = max(horizon, earliestHorizon)
		}
	}
	return horizon
}

// logsAreComplete reports whether every quorum of the old cluster included a broker whose log has survived.
func (b *basis) logsAreComplete() bool {
	if b.opts.Logs == 0 || b.SupersedesLogs() {
		return false
	}
	brokers := max(b.archived[b.logs].Brokers, b.opts.Replicas)
	return brokers-b.opts.Logs <= (b.opts.Replicas-1)/2
}

// settled reports whether a shard's newest positions are known to be safe without a look at its state.
func (b *basis) settled(sh *Shard) bool {
	s, generation := sh.stream, sh.Lineage.Generation()
	switch {
	case sh.Mark == 0, b.logsAreComplete():
		return true
	case sh.tail != nil, sh.Changed != nil: // The state is rebuilt from logs or segments.
		return false
	case generation < sh.Chosen.Lineage.Generation(): // The mark is lost, and may be the one that has set these positions back.
		return false
	case generation != b.served && s.wasLeftOut == nil && !s.late && !sh.resumed: // An earlier restore has set them back.
		return true
	case sh.Chosen == sh.initialMark():
		// The cluster that has received this mark can be a later one, if the stream was left out afterwards.
		return true
	case b.hasSnapshotPositions(sh) && sh.Chosen == markOf(*sh.Captured) && sh.capturedProgress == nil:
		return true
	}
	slice := plan.State(sh.Entries, pack.MarkID(sh.Chosen))
	if slice == nil || sh.torn {
		return false
	}
	uploadedEarlier := slice.Pack.Kind == pack.Uploaded && meta.Micros(slice.Pack.Number) < b.horizon(generation)
	return uploadedEarlier || int(slice.StateLen) < leastStateWithGroup()
}

// leastStateWithGroup returns a size in bytes below which an encoded state has no position. Many small shards have
// none, and each read of a state costs a request.
func leastStateWithGroup() int {
	const leastPositions = 8 + 4 + 2 + 1 + 8 + 8 // an LSN and a count, and then a name, an offset and a time
	return len(replica.SalvageState(nil, 1, 1, 0, 0).Encode()) + leastPositions
}

// hasSnapshotPositions reports whether the plan's snapshot has positions of a shard that precede all of its records.
func (b *basis) hasSnapshotPositions(sh *Shard) bool {
	s := b.Snapshot
	return sh.Captured != nil && s.ID.Generation == sh.Lineage.Generation() && len(s.Missing) == 0 && slices.Contains(s.Features, catalog.FeatureRecovery)
}

// setBack is the step of the check that sets a shard's groups and queues back.
func (c *checker) setBack(ctx context.Context, sh *Shard) error {
	if !c.setsBack() || !hasConsumers(sh.Of) || c.settled(sh) {
		return nil
	}
	m, err := sh.manifest(ctx, c.store)
	var state *replica.State
	if err == nil {
		state, err = replica.DecodeState(m.State)
	}
	if damaged(err) { // The plan has that loss already.
		return nil
	}
	if err != nil {
		return err
	}
	horizon := c.horizon(sh.Lineage.Generation())
	if c.mayHaveRewound(sh.Lineage.Generation(), sh.Chosen.Lineage.Generation()) { // The mark of that restore is lost.
		horizon = min(horizon, earliestHorizon)
	}
	if state.LastTime() < horizon && len(state.Transactions().Open()) == 0 {
		sh.torn = false
		return nil
	}
	before := state.Encode()
	if err := c.setGroupsBack(ctx, sh, state, horizon); err != nil {
		return err
	}
	if after := state.Encode(); !bytes.Equal(before, after) {
		changed := *m
		changed.State = after
		sh.Changed = &changed
	}
	return nil
}

// hasConsumers reports whether clients commit positions in a shard. Of the internal ones, that is the shard with a
// queue's redriven jobs. A dead letter counts as redriven only after its copy has been archived there.
func hasConsumers(id meta.ShardID) bool {
	const redrivenShard = 1
	return !id.Stream.Internal() || id.Shard == redrivenShard && strings.HasPrefix(id.Stream.Name, ownerPrefix(id.Stream)+"dead/")
}

func (c *checker) setGroupsBack(ctx context.Context, sh *Shard, state *replica.State, horizon meta.Micros) error {
	if c.commits.doubtful[sh.Of.Stream] && horizon != 0 {
		state.DropPendingPositions()
	}
	past := &pastStates{checker: c, shard: sh, horizon: horizon}
	for _, now := range state.Positions("") {
		var floor meta.Offset
		if c.commits.areWhole(sh.Of.Stream, state.Transactions()) {
			floor = now.Transacted()
		}
		if now.Time < horizon || floor != 0 && floor == now.Offset {
			continue
		}
		if horizon == 0 {
			sh.Groups = append(sh.Groups, SetBack{Group: now.Group, From: now.Offset, To: now.Offset, MaySkip: true})
			continue
		}
		earlier, err := past.position(ctx, now.Group)
		if err != nil {
			return err
		}
		complete := state.SetBack(now.Group, earlier, floor)
		to, start := state.Positions(now.Group)[0].Offset, state.StartOffset()
		switch {
		case earlier != nil:
		case sh.Of.Stream.Internal() && start > 0: // It is not known when the trimmed ones were finished.
			complete = false
		case to <= start && to > max(floor, past.startBefore(now.Group)): // A new group may have read what is trimmed now.
			complete = false
		}
		g := SetBack{
			Group: now.Group, From: now.Offset, To: to,
			MaySkip: !complete, Removed: !complete && start > 0, MayRunCancelled: now.MayHaveForgottenSince(earlier),
		}
		if g.To < g.From || g.MaySkip || g.MayRunCancelled {
			sh.Groups = append(sh.Groups, g)
		}
	}
	return nil
}

// SetBack describes a group or queue whose newest position may be ahead of its output.
type SetBack struct {
	Group    string
	From, To meta.Offset
	// MaySkip says that it could not be set back far enough.
	MaySkip bool
	// Removed says that the records that it would have to repeat may be trimmed, so that no reset reaches them.
	Removed bool
	// MayRunCancelled says that the queue no longer knows all of its cancellations since then.
	MayRunCancelled bool
}

func (p *Plan) reportGroups(sh *Shard) {
	where := "shard " + sh.Of.String()
	if sh.Of.Stream.Internal() {
		where = "its redriven jobs"
	}
	for _, g := range sh.Groups {
		if g.MayRunCancelled {
			p.note("queue %s may run cancelled jobs of %s from offset %d on, because a shard remembers only its last 1,000 cancellations; "+
				"cancel them again before its workers start", g.Group, where, g.To)
		}
		if g.MaySkip {
			p.reportSkipping(g, where)
		}
		if g.To == g.From {
			continue
		}
		if p.repeating++; p.repeating <= noticesShown {
			p.note("group %s returns from offset %d to %d in %s, because the output of its later work may be lost", g.Group, g.From, g.To, where)
		}
	}
}

func (p *Plan) reportSkipping(g SetBack, where string) {
	cause := "no earlier position covers them"
	if g.Removed {
		cause = "retention or a trim has removed records there"
		p.skipsRemoved = true
	} else {
		p.skipsKept = true
	}
	p.skipping++
	if p.skipping <= noticesShown {
		p.note("group %s may skip records of %s below offset %d: it may have committed them although its output is lost, and %s",
			g.Group, where, g.From, cause)
	}
}

// GroupSteps returns what an operator has to do about the groups that may skip records.
func (p *Plan) GroupSteps() (steps []string) {
	if p.skipsKept {
		steps = append(steps, "check the output of the groups that may skip records because no earlier position covers them, "+
			"and use `varve group reset NAMESPACE/STREAM GROUP --to POSITION` if some is missing")
	}
	if p.skipsRemoved {
		steps = append(steps, "check the output of the groups that may skip records because of retention or a trim. A reset cannot bring removed records back. "+
			"If the old brokers' data directories have survived, `varve backup export --from BUCKET --logs DIRECTORY --to unrestored` saves the missing output. "+
			"To prevent this, keep records for at least twice the longest --segment-age of any stream")
	}
	return steps
}

func (p *Plan) endGroupReport() {
	if more := p.skipping - noticesShown; more > 0 {
		p.note("%s may skip records in the same way", unit.Count(more, "more position"))
	}
	if more := p.repeating - noticesShown; more > 0 {
		p.note("the restore sets back %s in the same way", unit.Count(more, "more position"))
	}
}
