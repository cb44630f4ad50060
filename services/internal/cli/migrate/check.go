package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/migrate/acl"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// TopicCheck says whether a topic can be copied, and what will differ.
type TopicCheck struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"` // How many it has, including gaps.
	State      State  `json:"state"`
	// Refusal is empty if the topic can be copied.
	Refusal     string       `json:"refusal,omitempty"`
	Differences []Difference `json:"differences,omitempty"`
}

// Difference is a config that has no effect in Varve, or another one.
type Difference struct {
	Config string `json:"config"`
	Value  string `json:"value"`
	Effect string `json:"effect"`
}

// Report is the result of [Mover.Check].
type Report struct {
	Source string       `json:"source"` // The id of the cluster.
	Topics []TopicCheck `json:"topics"`
	// Refusals apply to all topics.
	Refusals []string `json:"refusals,omitempty"`
	// Groups have positions in the topics.
	Groups []GroupCheck `json:"groups"`
	Access acl.Report   `json:"access"`
	Notes  []string     `json:"notes,omitempty"`
}

// GroupCheck describes a group whose positions move.
type GroupCheck struct {
	ID string `json:"id"`
	// Name is that of the group outside Kafka's protocol.
	Name   string   `json:"name"`
	Topics []string `json:"topics"`
}

// Refused reports whether anything stands in the way of a copy.
func (r *Report) Refused() bool {
	refused := len(r.Refusals) > 0
	for _, t := range r.Topics {
		refused = refused || t.Refusal != ""
	}
	return refused
}

// Check finds out what stands in the way of a move, and what will differ after it. It changes nothing on either side.
func (m *Mover) Check(ctx context.Context) (*Report, error) {
	topics, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	if err := m.opts.Topics.requireMatches(slices.AppendSeq(names, maps.Keys(m.leftOut))); err != nil {
		return nil, err
	}
	if len(topics) == 0 {
		return &Report{}, nil
	}
	r := &Report{Source: topics[0].cluster, Topics: make([]TopicCheck, len(topics))}
	m.readConfigs(ctx, topics)
	m.inParallel(len(topics), func(i int) { r.Topics[i] = m.checkTopic(ctx, topics[i]) })
	m.checkQuota(ctx, r)
	m.checkGroups(ctx, r)
	r.Notes = append(r.Notes, risksOf(topics)...)
	if acls, err := m.opts.Source.ACLs(ctx); err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("no scopes can be proposed: %v", err), "a promotion would be refused, because "+hiddenGroups)
	} else {
		r.Access = acl.Translate(acls, m.opts.Namespace)
	}
	return r, context.Cause(ctx)
}

// risksOf names what can spoil the copies of topics.
func risksOf(topics []*topic) (notes []string) {
	const shortRetention = 10 * time.Minute
	if topics[0].IDText() == "" {
		notes = append(notes, "the source has no ids for topics, so the copy cannot always tell that a topic was deleted and created again: "+
			"delete the stream if that happens, and run `varve migrate status --deep` after the promotion")
	}
	for _, t := range topics {
		if p := policyOf(t.configs, 0); p.compacted && p.deleteRetention < shortRetention {
			notes = append(notes, fmt.Sprintf("topic %s keeps null values for only %s, and its copy stops if it cannot catch up within that time: raise delete.retention.ms first",
				t.Name, unit.Duration(p.deleteRetention)))
		}
	}
	return notes
}

func (m *Mover) checkTopic(ctx context.Context, t *topic) TopicCheck {
	c := TopicCheck{Topic: t.Name, Partitions: len(t.Partitions), State: NotCopied}
	for _, at := range t.Partitions {
		if at.Err == nil {
			c.Offsets += at.End - at.Start
		}
	}
	if err := m.checkSource(ctx, t); err != nil {
		c.Refusal = err.Error()
		return c
	}
	_, differences, _ := topicconfig.FromKafka(t.configs) // Varve refuses the same configs below.
	for _, d := range differences {
		c.Differences = append(c.Differences, Difference(d))
	}
	if value := t.configs["message.timestamp.type"]; value == "LogAppendTime" {
		c.Differences = append(c.Differences, Difference{"message.timestamp.type", value, "Copied records keep their timestamps, but consumers see the type CreateTime."})
	}
	request := m.beginRequest(t)
	request.DryRun = true
	existing, err := call(ctx, m.target.Begin, request)
	if err != nil {
		c.Refusal = err.Error()
	}
	c.State = stateOf(existing)
	return c
}

func (m *Mover) checkName(t *topic) error {
	return meta.StreamName{Namespace: m.opts.Namespace, Name: t.Name}.Validate()
}

// checkSource returns why a topic cannot be copied, as far as the source shows that.
func (m *Mover) checkSource(ctx context.Context, t *topic) error {
	if t.err != nil {
		return t.err
	}
	if len(t.Partitions) > meta.ShardLimit {
		return fmt.Errorf("it has %d partitions, and a stream can have at most %d", len(t.Partitions), meta.ShardLimit)
	}
	if err := m.checkName(t); err != nil {
		return err
	}
	for i := range t.Partitions {
		if at := &t.Partitions[i]; at.Err == nil {
			if _, err := m.opts.Source.Fetch(ctx, &t.Topic, at, at.Stable, 1); source.IsDenied(err) {
				return explainDenied(err, "Read")
			}
			return nil
		}
	}
	return fmt.Errorf("none of its partitions can be reached at the address that the brokers advertise: %w", t.Partitions[0].Err)
}

// checkQuota refuses a move that needs more streams or shards than the namespace has left.
func (m *Mover) checkQuota(ctx context.Context, r *Report) {
	var streams, shards uint64
	for _, t := range r.Topics {
		if t.State == NotCopied {
			streams++
			shards += uint64(t.Partitions)
		}
	}
	q, err := call(ctx, m.opts.Target.GetQuota, m.opts.Namespace)
	if errors.Is(err, sdk.ErrNotFound) {
		return
	}
	if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("the quota was not checked: %v", err))
		return
	}
	exceeds := func(noun string, needed, used, limit uint64) {
		if limit != 0 && needed > 0 && used+needed > limit {
			r.Refusals = append(r.Refusals, fmt.Sprintf("the topics need %s, but namespace %s has %d of its %d: raise the limit with `varve quota set`",
				unit.Count(needed, noun), m.opts.Namespace, used, limit))
		}
	}
	exceeds("stream", streams, q.GetStreams(), q.GetQuota().GetStreams())
	exceeds("shard", shards, q.GetShards(), q.GetQuota().GetShards())
	if limit := q.GetQuota().GetStoredBytes(); limit != 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("namespace %s may store %s and has %s; the copy pauses at that limit",
			m.opts.Namespace, unit.RoundSize(limit), unit.RoundSize(q.GetStoredBytes())))
	}
}

func (m *Mover) checkGroups(ctx context.Context, r *Report) {
	groups, err := m.opts.Source.Groups(ctx)
	if source.IsDenied(err) {
		r.Notes = append(r.Notes, fmt.Sprintf("a promotion would fail, because the source's user needs the operation Describe on all groups: %v", err))
	} else if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("a promotion would fail now: %v", err))
	}
	for _, g := range groups {
		c := GroupCheck{ID: g.ID, Name: groupid.Name(g.ID)}
		for _, t := range r.Topics {
			if len(g.Positions[t.Topic]) > 0 {
				c.Topics = append(c.Topics, t.Topic)
			}
		}
		if len(c.Topics) > 0 {
			r.Groups = append(r.Groups, c)
		}
	}
}
