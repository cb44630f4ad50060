package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
)

// Shard is the verdict on one shard.
type Shard struct {
	ID              meta.ShardID
	Offline         bool // it takes no appends
	UnderReplicated bool // it is not offline, but has fewer working replicas than it should
	Unarchivable    bool
	Reasons         []string
}

// evidence is all that is known about the brokers. Judging a shard by it needs no I/O.
type evidence struct {
	brokers  map[meta.BrokerID]witness // the registered ones
	holders  []meta.BrokerID           // those that rows name as members
	replicas int                       // how many replicas each shard should have
	damaged  map[meta.ShardID]string   // the shards whose archive is damaged, and how
}

// unchangedSince reports whether the same brokers answer as in before, without an absence in
// between, and none of them reports a shard. A shard that was healthy then is healthy now.
func (e *evidence) unchangedSince(before *evidence) bool {
	down := func(id meta.BrokerID) bool { _, ok := e.brokers[id]; return !ok }
	return e.replicas == before.replicas && len(e.damaged) == 0 && !slices.ContainsFunc(e.holders, down) &&
		maps.EqualFunc(e.brokers, before.brokers, func(now, then witness) bool {
			logWorks := now.report.LogFault == "" && !now.report.has(problem.LogFull)
			return now.err == nil && logWorks && now.registered == then.registered && len(now.report.Shards) == 0
		})
}

// witness is a registered broker, with its report or the error of asking for it.
type witness struct {
	storage    meta.StorageID
	registered meta.Revision // of the broker's row, which is written again after every absence
	report     Report
	err        error
}

// judge returns the verdict on the shard of a catalog row.
func (e *evidence) judge(row catalog.ShardRow) Shard {
	s := Shard{ID: row.ID}
	leader := e.brokers[row.Leader.Broker]
	led := leader.report.Shards[row.ID]
	working := 0
	for _, m := range row.Members {
		why := e.fault(row, m, led)
		if why == "" {
			working++
			why = reason(led.Lagging, m)
		}
		if why != "" {
			s.Reasons = append(s.Reasons, fmt.Sprintf("replica on %s (storage %s): %s", m.Broker, m.Storage, why))
		}
	}
	if len(row.Members) < e.replicas {
		s.Reasons = append(s.Reasons, fmt.Sprintf("it has %d of %d replicas", len(row.Members), e.replicas))
	}
	if led.Stalled != "" {
		s.Reasons = append(s.Reasons, fmt.Sprintf("leader %s: %s", row.Leader.Broker, led.Stalled))
	}
	// A leader that is no longer registered is replaced by the first request, so it leaves
	// the shard available. A registered leader that does not answer still gets the requests.
	leaderFails := leader.err != nil || leader.report.LogFault != "" || led.Stalled != ""
	s.Offline = working <= len(row.Members)/2 || leaderFails
	s.UnderReplicated = !s.Offline && len(s.Reasons) > 0
	if why := cmp.Or(led.ArchiveError, e.damaged[row.ID]); why != "" {
		s.Unarchivable = true
		s.Reasons = append(s.Reasons, why)
	}
	return s
}

// fault says why a member does not count toward a quorum, or returns "" if it does.
func (e *evidence) fault(row catalog.ShardRow, m meta.Member, led ShardReport) string {
	w, registered := e.brokers[m.Broker]
	switch {
	case !registered:
		return "the broker is down"
	case w.storage != m.Storage:
		return fmt.Sprintf("the broker now has another data directory (storage %s)", w.storage)
	case w.err != nil:
		return "the broker does not answer"
	case w.report.LogFault != "":
		return w.report.LogFault
	case m != row.Leader && w.report.has(problem.LogFull): // A leader may use the space that followers keep free.
		return logIsFull
	}
	if why := reason(w.report.Shards[row.ID].Faulty, m); why != "" {
		return why
	}
	if why := reason(led.Faulty, m); why != "" {
		return "the leader reports: " + why
	}
	return ""
}

func reason(faults []Fault, m meta.Member) string {
	if i := slices.IndexFunc(faults, func(f Fault) bool { return f.Member == m }); i >= 0 {
		return faults[i].Reason
	}
	return ""
}
