package kafkasim

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// This file has the methods of [source.Cluster].

// Survey returns the selected topics.
func (c *Cluster) Survey(_ context.Context, selected func(string) bool) (source.Survey, error) {
	c.mu.Lock()
	s := source.Survey{Cluster: "simulated"}
	for _, name := range slices.Sorted(maps.Keys(c.topics)) {
		t := source.Topic{Name: name, ID: c.topics[name].id}
		for i, l := range c.topics[name].logs {
			t.Partitions = append(t.Partitions, source.Partition{Number: int32(i), Epoch: l.epoch, Start: l.start, Stable: l.stable(), End: l.end})
		}
		s.Topics = append(s.Topics, t)
	}
	c.mu.Unlock()
	s.Topics = slices.DeleteFunc(s.Topics, func(t source.Topic) bool { return !selected(t.Name) })
	return s, nil
}

// Configs returns the configs of topics.
func (c *Cluster) Configs(_ context.Context, names []string) map[string]source.Configs {
	defer c.lock()()
	all := map[string]source.Configs{}
	for _, name := range names {
		all[name] = source.Configs{Values: maps.Clone(c.topics[name].configs)}
	}
	return all
}

// led returns the log of a partition, if that still has the leader of a survey.
func (c *Cluster) led(t *source.Topic, p *source.Partition) (*log, error) {
	now := c.topics[t.Name]
	if now.id != t.ID {
		return nil, kerr.UnknownTopicID
	}
	if now.logs[p.Number].epoch != p.Epoch {
		return nil, kerr.FencedLeaderEpoch
	}
	return now.logs[p.Number], nil
}

// Fetch returns batches, of which the last may be cut off.
func (c *Cluster) Fetch(_ context.Context, t *source.Topic, p *source.Partition, offset int64, maxBytes int) (source.Fetched, error) {
	if c.BeforeFetch != nil {
		if err := c.BeforeFetch(t.Name, p.Number); err != nil {
			return source.Fetched{}, err
		}
	}
	defer c.lock()()
	l, err := c.led(t, p)
	if err != nil {
		return source.Fetched{}, err
	}
	if offset < l.start || offset > l.end {
		return source.Fetched{}, kerr.OffsetOutOfRange
	}
	return l.fetch(offset, maxBytes), nil
}

// EpochEnd returns where a leader epoch ends.
func (c *Cluster) EpochEnd(_ context.Context, t *source.Topic, p *source.Partition, epoch int32) (int64, error) {
	defer c.lock()()
	l, err := c.led(t, p)
	switch {
	case err != nil:
		return 0, err
	case epoch > l.epoch:
		return -1, nil
	case epoch == l.epoch:
		return l.end, nil
	}
	return l.epochEnds[epoch], nil
}

// Groups returns all groups.
func (c *Cluster) Groups(context.Context) (groups []source.Group, _ error) {
	defer c.lock()()
	for _, id := range slices.Sorted(maps.Keys(c.groups)) {
		g := *c.groups[id]
		g.Positions = maps.Clone(g.Positions)
		groups = append(groups, g)
	}
	return groups, nil
}

// ACLs returns none.
func (c *Cluster) ACLs(context.Context) (kadm.DescribedACLs, error) { return nil, nil }
