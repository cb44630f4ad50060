package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Group is a consumer group of the source.
type Group struct {
	ID        string
	Positions map[string][]Position // By topic, and then ordered by partition.
	// Holds lists the topics that members read or are about to read.
	Holds []string
}

// Position is what a group has committed for a partition.
type Position struct {
	Partition int32
	Offset    int64
	Metadata  string
	// Pending says that an open transaction is about to change the position. The offset is not known then.
	Pending bool
}

// Groups returns the groups that the client may describe, ordered by id. It fails unless the list is complete.
func (c *Cluster) Groups(ctx context.Context) ([]Group, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listed, err := c.admin.ListGroups(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the groups: %w", err)
	}
	maps.DeleteFunc(listed, func(_ string, g kadm.ListedGroup) bool { return g.GroupType == "share" }) // They have no positions.
	// The members are read first. A member that has left by then has made its last commit.
	holds, err := c.holds(ctx, listed)
	if err != nil {
		return nil, err
	}
	fetched := c.admin.FetchManyOffsets(kadm.RequireStable(ctx), listed.Groups()...)
	var groups []Group
	for _, id := range listed.Groups() {
		positions, err := positionsOf(fetched, id)
		if err != nil {
			return nil, fmt.Errorf("reading the positions of group %q: %w", id, err)
		}
		g := Group{ID: id, Positions: positions, Holds: holds[id].topics}
		if holds[id].unknown {
			g.Holds = slices.AppendSeq(g.Holds, maps.Keys(positions))
		}
		slices.Sort(g.Holds)
		g.Holds = slices.Compact(g.Holds)
		groups = append(groups, g)
	}
	return groups, nil
}

func positionsOf(fetched kadm.FetchOffsetsResponses, id string) (map[string][]Position, error) {
	response, answered := fetched[id]
	if !answered {
		return nil, errNoAnswer
	}
	if response.Err != nil && !errors.Is(response.Err, kerr.GroupIDNotFound) {
		return nil, response.Err
	}
	positions := map[string][]Position{}
	for _, o := range response.Fetched.Sorted() {
		pending := errors.Is(o.Err, kerr.UnstableOffsetCommit)
		if o.Err != nil && !pending {
			return nil, fmt.Errorf("topic %s: %w", o.Topic, o.Err)
		}
		if pending || o.At >= 0 {
			positions[o.Topic] = append(positions[o.Topic], Position{Partition: o.Partition, Offset: o.At, Metadata: o.Metadata, Pending: pending})
		}
	}
	return positions, nil
}

// holding is what the members of a group read.
type holding struct {
	topics []string
	// unknown says that a member does not show its topics. It then counts as reading all in which the group has a position.
	unknown bool
}

// holds describes the groups that have members.
func (c *Cluster) holds(ctx context.Context, listed kadm.ListedGroups) (map[string]holding, error) {
	holds := map[string]holding{}
	var classic, incremental []string
	for id, g := range listed {
		switch {
		case g.State == "Empty", g.State == "Dead":
		case g.GroupType == "consumer":
			incremental = append(incremental, id)
		case g.GroupType == "classic", g.GroupType == "":
			classic = append(classic, id)
		default:
			holds[id] = holding{unknown: true}
		}
	}
	if err := cmp.Or(c.describeClassic(ctx, classic, holds), c.describeIncremental(ctx, incremental, holds)); err != nil {
		return nil, fmt.Errorf("describing the groups: %w", err)
	}
	return holds, nil
}

func (c *Cluster) describeClassic(ctx context.Context, ids []string, holds map[string]holding) error {
	if len(ids) == 0 {
		return nil
	}
	described, err := c.admin.DescribeGroups(ctx, ids...)
	if err != nil {
		return err
	}
	for id, g := range described {
		h := holding{unknown: g.Err != nil}
		for _, m := range g.Members {
			subscription, _ := m.Join.AsConsumer()
			if subscription == nil || len(subscription.Topics) == 0 { // Kafka hides it during a rebalance.
				h.unknown = true
				continue
			}
			h.topics = append(h.topics, subscription.Topics...)
		}
		holds[id] = h
	}
	return nil
}

func (c *Cluster) describeIncremental(ctx context.Context, ids []string, holds map[string]holding) error {
	if len(ids) == 0 {
		return nil
	}
	described, err := c.admin.DescribeConsumerGroups(ctx, ids...)
	if err != nil {
		return err
	}
	for id, g := range described {
		h := holding{unknown: g.Err != nil}
		for _, m := range g.Members {
			h.topics = slices.Concat(h.topics, m.SubscribedTopics, m.Assignment.Topics(), m.TargetAssignment.Topics())
		}
		holds[id] = h
	}
	return nil
}
