package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/recovery/owner"
)

// A shard can be archived only while it has a quorum. So a broker whose stop takes the quorum of some shards, or
// of the catalog, first has all brokers archive those shards. It announces its stop before it asks the others
// about theirs. Of two brokers that stop together, at least one therefore knows that the other does not stay.

const (
	// departureAskTimeout is how long a broker may take to say that it stays.
	departureAskTimeout = time.Second
	// departurePoll is the time between two looks at what is left to archive.
	departurePoll = 20 * time.Millisecond
	// departurePatience ends the wait when no shard has been archived and no upload has been healthy for so long.
	departurePatience = 4 * time.Second
	// finalNotesTimeout bounds each of the writes that follow the records.
	finalNotesTimeout = 2 * time.Second
	missingShown      = 10
)

// archiveBeforeStop returns an error if the stop leaves acknowledged changes that no remaining broker can archive.
// Whole reports whether too few brokers stay for a hand-over to be of use.
func (s *server) archiveBeforeStop(ctx context.Context) (whole bool, _ error) {
	s.stopping.Store(true)
	d, present, needed, doubt := s.planDeparture(ctx)
	if !needed {
		return false, doubt
	}
	s.edge.AnnounceStop()
	left := s.awaitArchive(ctx, d, present)
	neighbors, _ := s.node.Broker.Neighbors(nil)
	known := max(len(neighbors), len(s.node.Broker.Registry().All()))
	whole = d.All && 2*len(d.Staying) <= known
	if left.Missing > 0 {
		return whole, errUnarchived(left)
	}
	if d.All && 2*len(present) > known { // Otherwise the catalog may not answer.
		s.writeFinalNotes(ctx, present)
	}
	if d.All {
		return whole, nil
	}
	return whole, doubt
}

// planDeparture finds out which brokers run, and whether anything has to be archived. Doubt names the
// unarchived shards of which it cannot tell that.
func (s *server) planDeparture(ctx context.Context) (d broker.Departure, present []catalog.BrokerRow, needed bool, doubt error) {
	b := s.node.Broker
	d.Broker, d.Boot = b.Identity()
	registered := b.Registry().All()
	for _, a := range s.askArchives(ctx, min(departureAskTimeout, s.cfg.ShutdownTimeout/8), registered, archiveRequest{}) {
		present = append(present, a.row)
		d.Present = append(d.Present, a.row.ID)
		if !a.Stopping {
			d.Staying = append(d.Staying, a.row.ID)
		}
	}
	var quorums broker.Quorums
	quorums.Brokers, quorums.Lost = b.Neighbors(d.Staying)
	for _, row := range registered {
		if !slices.Contains(quorums.Brokers, row.ID) {
			quorums.Brokers = append(quorums.Brokers, row.ID)
		}
	}
	if 2*len(d.Staying) > len(quorums.Brokers) {
		doubt = s.addQuorums(ctx, d, present, &quorums)
	}
	known := quorums.Brokers
	// Once replicated shards are offline, no later stop can prove that everything is archived.
	d.All = quorums.LosesReplicated(d) || 2*len(d.Staying) <= len(known) || s.takesCatalogQuorum(ctx, known, d.Staying)
	return d, present, d.All || quorums.Lost, doubt
}

// addQuorums adds what a stop does to all shards of this broker, which knows the members of only those that it has led.
// The catalog knows them all, but it may be unreachable, or have too many shards to count in time. The leaders of the
// unarchived shards are asked then. Only if that leaves some in doubt does the stop wait for the catalog.
func (s *server) addQuorums(ctx context.Context, d broker.Departure, present []catalog.BrokerRow, quorums *broker.Quorums) error {
	brief := min(departureAskTimeout, s.cfg.ShutdownTimeout/8)
	if s.addPlacements(ctx, brief, d, quorums) == nil {
		return nil
	}
	var leaders []meta.BrokerID
	for _, a := range s.askArchives(ctx, brief, present, archiveRequest{QuorumsOf: &d}) {
		if a.Quorums == nil {
			continue
		}
		quorums.Merge(*a.Quorums)
		if !a.Quorums.Incomplete {
			leaders = append(leaders, a.row.ID)
		}
	}
	if quorums.LosesReplicated(d) { // Everything is archived then.
		return nil
	}
	count, shards := s.node.Broker.UnarchivedWithout(leaders)
	if count == 0 {
		return nil
	}
	if err := s.addPlacements(ctx, s.cfg.ShutdownTimeout/4, d, quorums); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "the broker has stopped, but cannot tell whether the remaining brokers can archive %s, "+
			"because neither their leaders nor the catalog answered (%v). %s", describeShards(count, shards), err, keepDirectories)
	}
	return nil
}

// addPlacements is addQuorums with the catalog alone.
func (s *server) addPlacements(ctx context.Context, timeout time.Duration, d broker.Departure, quorums *broker.Quorums) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	placements, err := s.node.Broker.Census().Placements(ctx)
	if err != nil {
		return err
	}
	for _, p := range placements {
		if !slices.Contains(p.Row.Members, d.Broker) {
			continue
		}
		var members []meta.BrokerID
		for _, m := range p.Row.Members {
			members = append(members, m.Broker)
		}
		quorums.Add(members, d)
	}
	return nil
}

// takesCatalogQuorum reports whether the catalog stops with this broker.
func (s *server) takesCatalogQuorum(ctx context.Context, known, staying []meta.BrokerID) bool {
	if s.node.Backend.Etcd == nil {
		return false
	}
	if _, isMember := s.catalog.Stats(); !isMember {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, departureAskTimeout)
	defer cancel()
	members, err := s.catalog.Members(ctx)
	if err != nil {
		return false
	}
	voters, left := 0, 0
	for _, m := range members {
		if m.Joining {
			continue
		}
		voters++
		id := meta.BrokerID(m.Name)
		if slices.Contains(staying, id) || !slices.Contains(known, id) && m.Trouble == "" {
			left++
		}
	}
	return 2*left <= voters
}

// awaitArchive has the brokers archive until nothing that can be archived is left, and returns what remains.
func (s *server) awaitArchive(ctx context.Context, d broker.Departure, present []catalog.BrokerRow) broker.Remainder {
	d.For = s.cfg.ShutdownTimeout
	progressed, least := time.Now(), 0
	for round := 0; ; round++ {
		began := time.Now()
		var left broker.Remainder
		answers := s.askArchives(ctx, departurePatience, present, archiveRequest{Departure: &d})
		d.Present = nil
		for _, a := range answers {
			d.Present = append(d.Present, a.row.ID)
			r := a.Remainder
			left.Waiting += r.Waiting
			left.Working += r.Working
			left.Missing = max(left.Missing, r.Missing) // The brokers have replicas of the same shards.
			left.Shards = append(left.Shards, r.Shards...)
			left.Unled = append(left.Unled, r.Unled...)
		}
		d.Elect = left.Unled
		if round == 0 && left.Waiting > 0 {
			s.log.Info("archiving before the stop, because the remaining brokers could not", "replicas", left.Waiting)
		}
		if round == 0 || left.Working > 0 || left.Waiting < least {
			progressed, least = time.Now(), left.Waiting
		}
		// Each broker refuses changes from its first answer on, but one may still have been on its way to the others.
		settled := left.Waiting == 0 && (round > 0 || len(present) == 1)
		if settled || ctx.Err() != nil || time.Since(progressed) > departurePatience {
			return left
		}
		job.Sleep(ctx, max(departurePoll, 2*time.Since(began)))
	}
}

// writeFinalNotes stores the newest settings, and a horizon that is past the last commit, so that a restore repeats nothing.
func (s *server) writeFinalNotes(ctx context.Context, present []catalog.BrokerRow) {
	saving, cancel := context.WithTimeout(ctx, finalNotesTimeout)
	defer cancel()
	if !s.node.Broker.Journal().Save(saving) {
		s.log.Warn("the newest settings may not have reached the bucket")
		return
	}
	ctx, cancel = context.WithTimeout(ctx, finalNotesTimeout)
	defer cancel()
	defer func() { _ = owner.ForgetFailed(ctx, s.node.Backend.Store.Bucket()) }() // After a failure, a restore asks for confirmation.
	h := s.surveyHorizon(ctx, present, nil)
	if h.lastCommit == 0 {
		return
	}
	for end := min(h.latest, h.lastCommit); h.before <= end; {
		margin := time.Duration(end-h.before)*time.Microsecond + departurePoll
		if deadline, _ := ctx.Deadline(); margin > time.Until(deadline)/2 {
			break
		}
		job.Sleep(ctx, margin)
		h = s.surveyHorizon(ctx, present, nil)
	}
	s.recordHorizon(ctx, h)
}

const keepDirectories = "They are safe in the data directories: keep those, and start the brokers again or give them to `varve restore --logs`"

func errUnarchived(left broker.Remainder) error {
	cause := "the bucket or the other brokers failed, or --shutdown-timeout was too short"
	if left.Waiting == 0 {
		cause = "too few brokers were running"
	}
	return meta.Errorf(meta.ErrUnavailable, "the broker has stopped, but the bucket lacks %s, because %s. %s",
		describeShards(left.Missing, left.Shards), cause, keepDirectories)
}

// describeShards names the first of some unarchived shards. The list may be incomplete, and may have duplicates.
func describeShards(count int, shards []meta.ShardID) string {
	slices.SortFunc(shards, meta.ShardID.Compare)
	shards = slices.Compact(shards)
	var names []string
	for _, id := range shards[:min(len(shards), missingShown)] {
		names = append(names, fmt.Sprintf("%s shard %d", id.Stream, id.Shard))
	}
	count = max(count, len(shards))
	if count > len(names) {
		names = append(names, "and others")
	}
	return fmt.Sprintf("the newest records or positions of %s (%s)", unit.Count(count, "shard"), strings.Join(names, ", "))
}
