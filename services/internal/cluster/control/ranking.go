package control

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// Ranking makes the choices of this package prefer fit brokers. In the zero value all are fit.
type Ranking struct{ *fitness.Monitor }

func (r Ranking) rank(b catalog.BrokerRow) int { return r.Of(b).State.Rank() }

// Place is [Place], but takes a demoted broker only where there are too few others.
func (r Ranking) Place(id meta.ShardID, brokers []catalog.BrokerRow, copies int) []meta.Member {
	return r.fittestFirst(Place(id, r.demotedAsDraining(brokers), copies), brokers)
}

// PlaceAmong is [PlaceAmong], but treats brokers as [Ranking.Place] does.
func (r Ranking) PlaceAmong(id meta.ShardID, stream []catalog.ShardRow, brokers []catalog.BrokerRow, copies int) []meta.Member {
	return r.fittestFirst(PlaceAmong(id, stream, r.demotedAsDraining(brokers), copies), brokers)
}

func (r Ranking) demotedAsDraining(brokers []catalog.BrokerRow) []catalog.BrokerRow {
	brokers = slices.Clone(brokers)
	for i, b := range brokers {
		brokers[i].Draining = b.Draining || r.Of(b).Demoted()
	}
	return brokers
}

// fittestFirst puts the fittest member first if the one that was chosen to lead is demoted.
func (r Ranking) fittestFirst(members []meta.Member, brokers []catalog.BrokerRow) []meta.Member {
	rank := func(m meta.Member) int {
		return r.rank(brokers[slices.IndexFunc(brokers, func(b catalog.BrokerRow) bool { return b.ID == m.Broker })])
	}
	if len(members) > 0 && rank(members[0]) > fitness.Fit.Rank() {
		slices.SortStableFunc(members, func(a, b meta.Member) int { return cmp.Compare(rank(a), rank(b)) })
	}
	return members
}

// Successor is [Successor] among the fittest members that can lead.
func (r Ranking) Successor(row catalog.ShardRow, brokers []catalog.BrokerRow, not meta.BrokerID) (catalog.BrokerRow, bool) {
	for worst := range fitness.Failing.Rank() {
		candidates := slices.DeleteFunc(slices.Clone(brokers), func(b catalog.BrokerRow) bool { return r.rank(b) > worst })
		if to, ok := Successor(row, candidates, not); ok {
			return to, true
		}
	}
	return Successor(row, brokers, not)
}
