package repair

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Copy describes a broker's replica of a shard.
type Copy struct {
	Member  meta.Member
	Whole   bool // The replica is trusted and has not stopped.
	Lineage meta.Lineage
	Epoch   meta.Epoch // of its last entry
	Last    meta.LSN   // its last entry
}

// Survey asks a broker about its replica of a shard. It returns nil if the broker has none.
type Survey func(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*Copy, error)

// SurveyAll asks brokers about their replicas of a shard. A broker that does not answer is
// treated as having none.
func SurveyAll(ctx context.Context, survey Survey, brokers []catalog.BrokerRow, id meta.ShardID, logger *slog.Logger) (list []Copy) {
	found := make([]*Copy, len(brokers))
	var all sync.WaitGroup // The requests run in parallel, so brokers that hang share one timeout.
	for i, row := range brokers {
		all.Go(func() {
			c, err := survey(ctx, row, id)
			if err != nil {
				logger.Warn("asking a broker about its replica of a shard failed", "broker", row.ID, "shard", id.String(), "error", err)
				return
			}
			found[i] = c
		})
	}
	all.Wait()
	for _, c := range found {
		if c != nil {
			list = append(list, *c)
		}
	}
	return list
}

// memberHealth sorts a shard's other members that run, each list by broker id.
type memberHealth struct {
	healthy   []catalog.BrokerRow // trusted, and without known corruption
	unhealthy []catalog.BrokerRow
	unknown   []catalog.BrokerRow // reachable, but gave no answer
}

// majorityOf reports whether the healthy members hold everything that is committed and can
// elect a leader.
func (h memberHealth) majorityOf(row catalog.ShardRow) bool {
	return len(h.healthy) > len(row.Members)/2
}

// surveyMembers asks those of the brokers that are members of the shard.
func surveyMembers(ctx context.Context, survey Survey, row catalog.ShardRow, brokers []catalog.BrokerRow) (h memberHealth) {
	for _, broker := range brokers {
		member := meta.Member{Broker: broker.ID, Storage: broker.Storage}
		if !slices.Contains(row.Members, member) {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, repairTimeout)
		c, err := survey(asking, broker, row.ID)
		cancel()
		switch {
		case err != nil:
			h.unknown = append(h.unknown, broker)
		case c != nil && c.Member == member && c.Whole && c.Lineage == row.Lineage:
			h.healthy = append(h.healthy, broker)
		default:
			h.unhealthy = append(h.unhealthy, broker)
		}
	}
	return h
}
