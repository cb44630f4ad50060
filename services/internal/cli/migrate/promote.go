package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

const (
	// promotePoll is how often a promotion looks at the source.
	promotePoll = 250 * time.Millisecond
	// drainEvery is how often a promotion that waits copies the rests. Each costs a small segment, and shortens the pause.
	drainEvery = 30 * time.Second
)

// PromoteOptions configure [Mover.Promote].
type PromoteOptions struct {
	// Still is for how long the ends and the positions of the source must not change.
	Still time.Duration
	// Wait limits the wait for that. It begins when the copy has caught up.
	Wait time.Duration
	// VisibleGroupsOnly accepts that the source may hide groups from its user. Their positions are then not copied.
	VisibleGroupsOnly bool
	// Waiting, unless it is nil, is told what the promotion waits for.
	Waiting func(why string)
}

// PromotedTopic is a topic that is open to clients in Varve.
type PromotedTopic struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	// Groups are those whose positions this call has copied.
	Groups []string `json:"groups"`
	// Before says that an earlier call had promoted it.
	Before bool `json:"before,omitempty"`
}

// Promote waits until the selected topics stand still at the source and are copied, and then opens their streams with the
// positions of their groups. It opens none before all are ready. With an error, the result has those that it has opened.
func (m *Mover) Promote(ctx context.Context, o PromoteOptions) ([]PromotedTopic, error) {
	if o.Waiting == nil {
		o.Waiting = func(string) {}
	}
	others, err := m.checkPromotable(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := m.opts.Source.ACLs(ctx); err != nil && !o.VisibleGroupsOnly { // That call needs the same right.
		return nil, fmt.Errorf("nothing was promoted, because %s: %w", hiddenGroups, err)
	}
	p := &promotion{Mover: m, PromoteOptions: o, selected: slices.Sorted(maps.Keys(m.topics)), others: others}
	if err := p.await(ctx); err != nil {
		return nil, err
	}
	done, err := p.open(ctx)
	if err != nil {
		return done, err
	}
	return done, p.lateWrites()
}

// hiddenGroups explains why a promotion needs a right on the source's cluster.
const hiddenGroups = "Kafka hides groups from a user without the operation Describe on the cluster, and their positions would be lost; " +
	"grant it, or promote with --visible-groups-only"

// lateWrites returns an error for each topic that has got records at the source since an earlier call promoted it.
func (p *promotion) lateWrites() error {
	var late []error
	for _, t := range p.ready {
		if s := t.status(); !t.copying() && s.Behind > 0 {
			late = append(late, fmt.Errorf("topic %s: %s", t.Name, s.Problem))
		}
	}
	return errors.Join(late...)
}

// checkPromotable fails unless each selected topic has a copy. It returns the names of the other unfinished copies.
func (m *Mover) checkPromotable(ctx context.Context) (others []string, _ error) {
	topics, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	copies, err := m.describe(ctx, topics)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, t := range topics {
		if copies[t.Name] == nil {
			return nil, fmt.Errorf("topic %s has no copy in namespace %s: run `varve migrate copy` first", t.Name, m.opts.Namespace)
		}
		names = append(names, t.Name)
	}
	for name, c := range copies {
		if !m.opts.Topics.Has(name) {
			if stateOf(c) == Copying {
				others = append(others, name)
			}
		} else if m.topics[name] == nil {
			return nil, fmt.Errorf("the source does not show topic %s, so its copy cannot be proven to be complete", name)
		}
	}
	return others, m.opts.Topics.requireMatches(slices.AppendSeq(names, maps.Keys(m.leftOut)))
}

// promotion is one call of [Mover.Promote].
type promotion struct {
	*Mover
	PromoteOptions
	selected []string // The topics at the start. None may be left behind.
	others   []string // These topics are being copied, and are not selected.

	ready  []*topic // The selected topics, as of the last round.
	groups []source.Group
}

// standstill is all of the source that must not change. A topic that is promoted already is not in it.
type standstill struct {
	ends      map[string][]int64
	positions map[string]map[string][]source.Position // By group and topic.
}

// await returns when the copies are complete, and the source has not changed for long enough.
func (p *promotion) await(ctx context.Context) error {
	var last standstill
	var since, drained, deadline time.Time
	for drain := true; ; {
		began := time.Now()
		now, more, why, err := p.look(ctx, drain)
		if err != nil {
			return err
		}
		if drain {
			drained = began
		}
		unchanged := why == "" && reflect.DeepEqual(now, last)
		if !unchanged {
			why = cmp.Or(why, now.changeSince(last))
			last, since = now, time.Now()
		}
		behind := p.behind()
		if unchanged && behind == "" && (began.Sub(since) >= p.Still || len(now.ends) == 0) {
			return nil
		}
		if more {
			p.Waiting(behind)
			continue
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(p.Wait)
		}
		if why != "" && time.Now().After(deadline) {
			return fmt.Errorf("nothing was promoted, because %s", why)
		}
		if why != "" {
			p.Waiting(why)
		}
		drain = unchanged || time.Since(drained) >= drainEvery
		if job.Sleep(ctx, promotePoll); ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// look runs a round and reads the groups. Why says what keeps the promotion waiting, and an error ends the wait.
func (p *promotion) look(ctx context.Context, drain bool) (now standstill, more bool, why string, _ error) {
	var err error
	if p.ready, more, err = p.round(ctx, drain); err != nil {
		return now, false, fmt.Sprintf("the source does not answer: %v", err), context.Cause(ctx)
	}
	for _, name := range p.selected {
		if p.topics[name] == nil {
			return now, false, fmt.Sprintf("the source no longer shows topic %s", name), nil
		}
	}
	now = standstill{ends: map[string][]int64{}, positions: map[string]map[string][]source.Position{}}
	for _, t := range p.ready {
		if stateOf(t.copy) == Stopped {
			return now, false, "", fmt.Errorf("topic %s cannot be promoted: %s", t.Name, t.status().Problem)
		}
		why = cmp.Or(why, now.addTopic(t))
	}
	if len(now.ends) == 0 {
		return now, more, why, nil
	}
	if p.groups, err = p.opts.Source.Groups(ctx); err != nil {
		return now, more, cmp.Or(why, err.Error()), context.Cause(ctx)
	}
	for _, g := range p.groups {
		why = cmp.Or(why, now.addGroup(g))
		if err := p.checkTogether(g, now); err != nil {
			return now, false, "", err
		}
	}
	return now, more, why, nil
}

// addTopic returns what is wrong with a topic, or "".
func (s standstill) addTopic(t *topic) (why string) {
	if state := stateOf(t.copy); state == Promoting || state == Promoted {
		return ""
	}
	s.ends[t.Name] = nil
	if t.err != nil {
		return fmt.Sprintf("topic %s fails: %v", t.Name, t.err)
	}
	for _, at := range t.Partitions {
		s.ends[t.Name] = append(s.ends[t.Name], at.End)
		if at.Stable < at.End {
			why = fmt.Sprintf("topic %s has an open transaction or new records in partition %d", t.Name, at.Number)
		}
	}
	return why
}

// addGroup follows all topics. It returns what is wrong with a group, or "".
func (s standstill) addGroup(g source.Group) (why string) {
	positions := maps.Clone(g.Positions)
	maps.DeleteFunc(positions, func(topic string, _ []source.Position) bool { return !s.has(topic) })
	if len(positions) > 0 {
		s.positions[g.ID] = positions
	}
	if i := slices.IndexFunc(g.Holds, s.has); i >= 0 {
		return fmt.Sprintf("a consumer of group %q reads topic %s at the source", g.ID, g.Holds[i])
	}
	for topic, list := range positions {
		if slices.ContainsFunc(list, func(p source.Position) bool { return p.Pending }) {
			return fmt.Sprintf("an open transaction is about to move group %q in topic %s", g.ID, topic)
		}
	}
	return ""
}

func (s standstill) has(topic string) bool {
	_, has := s.ends[topic]
	return has
}

// changeSince names one difference to an earlier look, or returns "" if that was the first.
func (s standstill) changeSince(earlier standstill) string {
	if earlier.ends == nil {
		return ""
	}
	for _, topic := range slices.Sorted(maps.Keys(s.ends)) {
		if !slices.Equal(s.ends[topic], earlier.ends[topic]) {
			return fmt.Sprintf("a producer writes to topic %s at the source", topic)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(s.positions)) {
		if !reflect.DeepEqual(s.positions[group], earlier.positions[group]) {
			return fmt.Sprintf("group %q commits at the source", group)
		}
	}
	return "the source is changing"
}

// checkTogether fails if a group would have some of its topics in Varve, and others still at the source.
func (p *promotion) checkTogether(g source.Group, now standstill) error {
	if now.positions[g.ID] == nil {
		return nil
	}
	left := slices.DeleteFunc(slices.Clone(p.others), func(topic string) bool { return len(g.Positions[topic]) == 0 })
	if len(left) == 0 {
		return nil
	}
	slices.Sort(left)
	return fmt.Errorf("nothing was promoted, because group %q also reads %s: promote the topics of a group together, or delete its positions in those that it no longer reads",
		g.ID, strings.Join(left, ", "))
}

// behind says which copy lacks records, or returns "".
func (p *promotion) behind() string {
	for _, t := range p.ready {
		for i := 0; i < len(t.Partitions) && t.copying() && t.err == nil; i++ {
			if t.partitions[i].next() != t.Partitions[i].End {
				return fmt.Sprintf("topic %s is still being copied", t.Name)
			}
		}
	}
	return ""
}

// open promotes the topics, after Varve has accepted all requests in a dry run.
func (p *promotion) open(ctx context.Context) (done []PromotedTopic, _ error) {
	requests, results := make([]*varvev1.PromoteCopyRequest, len(p.ready)), make([]PromotedTopic, len(p.ready))
	for i, t := range p.ready {
		requests[i], results[i] = p.request(t)
	}
	p.readConfigs(ctx, slices.DeleteFunc(slices.Clone(p.ready), func(t *topic) bool { return !t.copying() }))
	failures := make([]error, len(requests))
	p.inParallel(len(requests), func(i int) { failures[i] = p.rehearse(ctx, p.ready[i], requests[i]) })
	if err := errors.Join(failures...); err != nil {
		return nil, fmt.Errorf("nothing was promoted: %w", err)
	}
	p.inParallel(len(requests), func(i int) {
		requests[i].DryRun = false
		_, failures[i] = write(ctx, p.Mover, p.target.Promote, requests[i])
	})
	for i, result := range results {
		if failures[i] == nil {
			done = append(done, result)
		}
	}
	if err := errors.Join(failures...); err != nil {
		return done, fmt.Errorf("not all topics were promoted, so start no client yet, and run the command again: %w", err)
	}
	return done, nil
}

// rehearse gives a copy the topic's last configs, and has Varve check its promotion.
func (p *promotion) rehearse(ctx context.Context, t *topic, r *varvev1.PromoteCopyRequest) error {
	if !t.copying() {
		return nil
	}
	if t.err != nil {
		return fmt.Errorf("topic %s: %w", t.Name, t.err)
	}
	if err := p.refresh(ctx, t, 0); err != nil {
		return err
	}
	r.DryRun = true
	_, err := call(ctx, p.target.Promote, r)
	return err
}

func (p *promotion) request(t *topic) (*varvev1.PromoteCopyRequest, PromotedTopic) {
	r := &varvev1.PromoteCopyRequest{Stream: t.copy.GetStream(), Incarnation: t.copy.GetIncarnation()}
	result := PromotedTopic{Topic: t.Name, Partitions: len(t.partitions), Groups: []string{}, Before: !t.copying()}
	if result.Before {
		return r, result
	}
	for _, at := range t.Partitions {
		r.Shards = append(r.Shards, &varvev1.PartitionEnd{StartOffset: uint64(at.Start), NextOffset: uint64(at.End)})
	}
	for _, g := range p.groups {
		positions := slices.DeleteFunc(slices.Clone(g.Positions[t.Name]), func(at source.Position) bool { return int(at.Partition) >= len(r.Shards) })
		for _, at := range positions {
			shard := r.Shards[at.Partition]
			shard.Positions = append(shard.Positions, &varvev1.CopiedPosition{
				Group: groupid.Name(g.ID), Offset: uint64(at.Offset), Metadata: strings.ToValidUTF8(at.Metadata, "\uFFFD"),
			})
		}
		if len(positions) > 0 {
			result.Groups = append(result.Groups, g.ID)
		}
	}
	return r, result
}
