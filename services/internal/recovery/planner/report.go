package planner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/tiering"
)

// Report sums a plan up. Its counts leave out internal streams.
type Report struct {
	// Losses are archived data that the plan lacks. Notices describe damage that costs nothing, and assumptions.
	Losses  []tiering.Loss
	Notices []string
	// Changing says that some objects were replaced each time before they could be checked.
	Changing bool
	// Unconfirmed says why the settings may not be the newest, and Expires whether they limit any stream.
	Unconfirmed string
	Expires     bool
	// Damage has a note for each shard that needs a repair in the cluster that continues from the plan.
	// Suspects also has those that may need one in the cluster that owns the bucket.
	Damage, Suspects []catalog.Damage

	Streams, Shards int    // how many are restored; only shards with an archive count
	Records, Bytes  uint64 // of those shards
	FromLogs        uint64 // how many of the records come from surviving logs
	Beyond          uint64 // how many archived offsets lie beyond the cuts of earlier restores and abandons
	Dropped         int    // how many streams of the snapshot were deleted since
	Moved           int    // how many shards went on after the snapshot to which the plan returns
	DeletedStreams  int
	// LastAppend is the append time of the newest record, or 0.
	LastAppend meta.Micros
	// Whole has the shards that the snapshot could not reach, and that get all their archived records.
	Whole map[meta.ShardID]bool
	// Continues has the offset from which the plan may lack the records of each surviving log. It leaves out
	// deleted streams, whose records must not be kept.
	Continues map[meta.ShardID]meta.Offset

	dropped                []meta.Tombstone // of the snapshot's deleted streams
	torn, beyond, unproven int              // how many shards have such a notice
	repeating, skipping    int              // how many positions have

	// skipsRemoved and skipsKept say that some position may skip records that are trimmed, or that still exist.
	skipsRemoved, skipsKept bool
}

// noticesShown is how many shards are named in the notices of a kind that every shard may have.
const noticesShown = 1000

func (p *Plan) lose(format string, args ...any) {
	p.Losses = append(p.Losses, tiering.Loss{Why: fmt.Sprintf(format, args...)})
}

func (p *Plan) note(format string, args ...any) {
	p.Notices = append(p.Notices, fmt.Sprintf(format, args...))
}

func (p *Plan) beginReport() {
	p.Whole, p.Continues = map[meta.ShardID]bool{}, map[meta.ShardID]meta.Offset{}
	p.defaults, p.newestDefaults = defaultsOf(p.settings.Namespaces), defaultsOf(p.Journal.Namespaces)
	p.Unconfirmed = p.doubtAbout(new(Stream))
}

// add adds a checked incarnation to the plan.
func (p *Plan) add(s *Stream) {
	own, user := meta.Tombstone{Stream: s.Name, Through: s.Incarnation}, !s.Name.Internal()
	if s.exists {
		p.settings.Cluster.Floor = max(p.settings.Cluster.Floor, s.Incarnation+1, s.Row.Incarnation+1)
	}
	if s.purged {
		p.Purged = append(p.Purged, own)
	}
	if s.captured != nil && s.Incarnation <= p.dead[s.Name] {
		if p.dropped = append(p.dropped, own); user && p.includes(s.Name) {
			p.Dropped++
		}
	}
	switch {
	case s.Fate == deleted, s.Fate == revived, s.purged: // A purge deletes one incarnation, and a later one's tombstone may be the only one that covers it.
		p.Deleted = append(p.Deleted, own)
	case s.Fate == reserved, s.Fate == discarded:
		p.leaveOut(s)
		if s.unpromoted(s.recorded) && s.wasLeftOut == nil && p.opts.Goal.restores() {
			p.note("stream %s was being copied from Kafka and had not been promoted, so it is discarded; `varve migrate copy` copies it again", s.Name)
		}
	case s.Fate == restored && user:
		if p.Streams++; s.late {
			p.note("stream %s was created by a cluster that a restore had replaced, so the cluster of that restore lacks it; a backup export saves its records", s.Name)
		}
	}
	size := 0
	for _, sh := range s.Shards {
		p.reportShard(sh)
		size += sh.size()
	}
	p.streams.Add(s, size)
}

func (p *Plan) reportShard(sh *Shard) {
	s := sh.stream
	p.Losses = append(p.Losses, sh.Losses...)
	if sh.Notice != "" {
		p.note("shard %s: %s", sh.Of, sh.Notice)
	}
	if t := p.tails[sh.Of]; t != nil && s.Incarnation > p.dead[s.Name] {
		p.Continues[sh.Of] = sh.Timeline.Shared(sh.timelineOf(t.Lineage))
	}
	if sh.unproven {
		p.unproven++
	}
	for _, b := range sh.Beyond {
		p.Beyond += uint64(b.Next - b.First)
		if p.beyond++; p.beyond <= noticesShown {
			p.note("shard %s: offsets %d to %d of lineage %s are archived, but an earlier restore or abandon continued without them",
				sh.Of, b.First, b.Next-1, meta.Hex(b.Mark.Lineage))
		}
	}
	if !s.Fate.restores() {
		return
	}
	p.reportUnreached(sh)
	p.reportDamage(sh)
	p.reportGroups(sh)
	if s.Name.Internal() {
		return
	}
	if sh.moved || p.Exact && sh.Of.Shard >= s.Row.Shards && sh.uploaded {
		p.Moved++
	}
	if sh.torn {
		if p.torn++; p.torn <= noticesShown {
			p.note("shard %s may hold a part of a torn transaction", sh.Of)
		}
	}
	if sh.Mark != 0 {
		p.Shards++
		p.Records, p.Bytes, p.FromLogs = p.Records+sh.Records(), p.Bytes+sh.Bytes, p.FromLogs+sh.FromLogs
		p.LastAppend = max(p.LastAppend, sh.Newest)
	}
}

func (p *Plan) reportDamage(sh *Shard) {
	why := sh.Notice
	if len(sh.Losses) > 0 {
		why = sh.Losses[0].Why
	}
	if sh.Damage != nil {
		p.Damage, p.Suspects = append(p.Damage, *sh.Damage), append(p.Suspects, *sh.Damage)
	} else if why != "" {
		p.Suspects = append(p.Suspects, catalog.Damage{Shard: sh.Of, State: catalog.DamageSuspected, Why: why})
	}
}

func (p *Plan) endReport() {
	p.Deleted, p.Purged = sortTombstones(p.Deleted), lastOfEach(sortTombstones(p.Purged))
	p.settings.Tombstones = lastOfEach(p.Deleted)
	for _, t := range p.settings.Tombstones {
		if !t.Stream.Internal() {
			p.DeletedStreams++
		}
	}
	p.Expires = p.Expires || p.gap != "" && p.limited
	if p.beyond > noticesShown {
		p.note("%d more ranges of offsets were left behind in the same way", p.beyond-noticesShown)
	}
	if p.unproven > 0 {
		p.note("the bucket does not record where an earlier restore or abandon cut %s, as it does from format level 4 on; "+
			"records that were left behind there may be neither reported nor exported", unit.Count(p.unproven, "shard"))
	}
	if p.opts.Goal.restores() && !p.Exact && !p.Journal.HasTokens() {
		p.note("only tokens that are in the newest snapshot return, because the bucket has no journal of format level 4")
	}
	p.reportSurvivor()
	p.endGroupReport()
	p.reportTorn()
}

// reportChanging describes the losses that no second round has confirmed.
func (p *Plan) reportChanging(losses []tiering.Loss) {
	p.Changing = len(losses) > 0
	for _, l := range slices.CompactFunc(losses, func(a, b tiering.Loss) bool { return a.Shard == b.Shard }) {
		what := "some packs or snapshots"
		if l.Shard != (meta.ShardID{}) {
			what = "the objects of shard " + l.Shard.String()
		}
		p.note("%s were replaced faster than they could be checked", what)
	}
}

// lossesShown is how many losses an error lists.
const lossesShown = 20

// LossError lists the first losses after a sentence, or returns nil if there is none.
func (p *Plan) LossError(sentence string) error {
	losses := p.Losses
	if len(losses) == 0 {
		return nil
	}
	var list strings.Builder
	for _, loss := range losses[:min(len(losses), lossesShown)] {
		fmt.Fprintf(&list, "\n  %s", loss)
	}
	if more := len(losses) - lossesShown; more > 0 {
		fmt.Fprintf(&list, "\n  and %d more, which `varve backup verify` lists", more)
	}
	return meta.Errorf(meta.ErrCorrupt, "%s%s", sentence, list.String())
}
