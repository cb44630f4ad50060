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
	d, present, needed := s.planDeparture(ctx)
	if !needed {
		return false, nil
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
	return whole, nil
}

// planDeparture finds out which brokers run, and whether anything has to be archived.
func (s *server) planDeparture(ctx context.Context) (d broker.Departure, present []catalog.BrokerRow, needed bool) {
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
	known, losesQuorum := b.Neighbors(d.Staying)
	for _, row := range registered {
		if !slices.Contains(known, row.ID) {
			known = append(known, row.ID)
		}
	}
	if 2*len(d.Staying) > len(known) {
		var losesPlaced bool
		known, losesPlaced = s.addPlacements(ctx, d, known)
		losesQuorum = losesQuorum || losesPlaced
	}
	// Once replicated shards are offline, no later stop can prove that everything is archived.
	takesReplicated := losesQuorum && len(known)-len(d.Staying) > 1
	d.All = takesReplicated || 2*len(d.Staying) <= len(known) || s.takesCatalogQuorum(ctx, known, d.Staying)
	return d, present, d.All || losesQuorum
}

// addPlacements asks the catalog, because a broker knows the members of only those shards that it has led. It adds
// their brokers to known, and reports whether one of this broker's shards lacks a quorum among those that stay.
func (s *server) addPlacements(ctx context.Context, d broker.Departure, known []meta.BrokerID) (_ []meta.BrokerID, losesQuorum bool) {
	ctx, cancel := context.WithTimeout(ctx, min(departureAskTimeout, s.cfg.ShutdownTimeout/8))
	defer cancel()
	placements, err := s.node.Broker.Census().Placements(ctx)
	if err != nil {
		return known, false // The shards that this broker has led must do.
	}
	for _, p := range placements {
		if !slices.Contains(p.Row.Members, d.Broker) {
			continue
		}
		staying := 0
		for _, m := range p.Row.Members {
			if slices.Contains(d.Staying, m.Broker) {
				staying++
			}
			if !slices.Contains(known, m.Broker) {
				known = append(known, m.Broker)
			}
		}
		if 2*staying <= len(p.Row.Members) {
			losesQuorum = true
		}
	}
	return known, losesQuorum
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
	h := s.surveyHorizon(ctx, present)
	if h.lastCommit == 0 {
		return
	}
	for end := min(h.latest, h.lastCommit); h.before <= end; {
		margin := time.Duration(end-h.before)*time.Microsecond + departurePoll
		if deadline, _ := ctx.Deadline(); margin > time.Until(deadline)/2 {
			break
		}
		job.Sleep(ctx, margin)
		h = s.surveyHorizon(ctx, present)
	}
	s.recordHorizon(ctx, h)
}

func errUnarchived(left broker.Remainder) error {
	slices.SortFunc(left.Shards, meta.ShardID.Compare)
	shards := slices.Compact(left.Shards)
	var names []string
	for _, id := range shards[:min(len(shards), missingShown)] {
		names = append(names, fmt.Sprintf("%s shard %d", id.Stream, id.Shard))
	}
	count := max(left.Missing, len(shards))
	if count > len(names) {
		names = append(names, "and others")
	}
	cause := "the bucket or the other brokers failed, or --shutdown-timeout was too short"
	if left.Waiting == 0 {
		cause = "too few brokers were running"
	}
	return meta.Errorf(meta.ErrUnavailable, "the broker has stopped, but the bucket lacks the newest records or positions of %s (%s), because %s. "+
		"They are safe in the data directories: keep those, and start the brokers again or give them to `varve restore --logs`",
		unit.Count(count, "shard"), strings.Join(names, ", "), cause)
}
