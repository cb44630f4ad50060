package migrate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// roundSlice is for how long a round goes on with large partitions, before the others get their next turn.
const roundSlice = 5 * time.Second

// Round surveys the source, begins the copies of new topics, and copies what is due. With drain, that includes the rests
// that would otherwise wait for a full segment. A failure of one topic is in its status, and stops no other.
//
// More says that another round would have work at once.
func (m *Mover) Round(ctx context.Context, drain bool) (topics []TopicStatus, more bool, _ error) {
	all, more, err := m.round(ctx, drain)
	for _, t := range all {
		topics = append(topics, t.status())
	}
	return topics, more, err
}

func (m *Mover) round(ctx context.Context, drain bool) (topics []*topic, more bool, _ error) {
	surveyed := time.Now()
	topics, err := m.survey(ctx)
	if err != nil {
		return nil, false, err
	}
	m.refreshAll(ctx, topics)
	m.advanceAll(ctx, topics, surveyed, drain)
	for _, t := range topics {
		m.settle(ctx, t)
		more = more || t.hasWork()
	}
	return topics, more, context.Cause(ctx)
}

// survey brings the mover's topics up to date with the source, and returns them.
func (m *Mover) survey(ctx context.Context) ([]*topic, error) {
	s, err := m.opts.Source.Survey(ctx, m.selects)
	if err != nil {
		return nil, err
	}
	known := m.topics
	m.topics = make(map[string]*topic, len(s.Topics))
	topics := make([]*topic, len(s.Topics))
	for i, now := range s.Topics {
		t := known[now.Name]
		if t == nil || t.cluster != s.Cluster {
			t = &topic{cluster: s.Cluster}
		}
		t.Topic, t.err = now, now.Err
		m.topics[now.Name], topics[i] = t, t
	}
	for name, t := range known {
		if m.topics[name] == nil && t.copying() {
			m.warnf("topic %s has disappeared from the source; its copy stays as it is", name)
		}
	}
	return m.leaveOutDeleted(ctx, topics), nil
}

// readConfigs sets the configs of topics, or else their errors.
func (m *Mover) readConfigs(ctx context.Context, topics []*topic) {
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	all := m.opts.Source.Configs(ctx, names)
	for _, t := range topics {
		configs := all[t.Name]
		if t.configs = configs.Values; configs.Err != nil {
			t.fail(fmt.Errorf("reading its configs: %w", explainDenied(configs.Err, "DescribeConfigs")))
		}
	}
}

func explainDenied(err error, operation string) error {
	if source.IsDenied(err) {
		return fmt.Errorf("the source's user needs the operation %s on the topic: %w", operation, err)
	}
	return err
}

func (m *Mover) refreshAll(ctx context.Context, topics []*topic) {
	var due []*topic
	for _, t := range topics {
		if t.err == nil && t.needsRefresh() {
			due = append(due, t)
		}
	}
	m.readConfigs(ctx, due)
	m.inParallel(len(due), func(i int) {
		if t := due[i]; t.err == nil {
			t.fail(m.refresh(ctx, t, 0))
		}
	})
}

func (m *Mover) advanceAll(ctx context.Context, topics []*topic, surveyed time.Time, drain bool) {
	type task struct {
		t  *topic
		at *source.Partition
	}
	var tasks []task
	for _, t := range topics {
		if t.err != nil || !t.copying() {
			continue
		}
		if len(t.Partitions) < len(t.partitions) {
			t.fail(fmt.Errorf("it has %d partitions, but its copy has %d: was it created again?", len(t.Partitions), len(t.partitions)))
			continue
		}
		for i := range t.Partitions {
			t.partitions[i].draining = t.partitions[i].draining || drain
			tasks = append(tasks, task{t, &t.Partitions[i]})
		}
	}
	// Movers that share a topic then rarely work on the same partition.
	rand.Shuffle(len(tasks), func(i, j int) { tasks[i], tasks[j] = tasks[j], tasks[i] })
	deadline := time.Now().Add(roundSlice)
	m.inParallel(len(tasks), func(i int) {
		t, at := tasks[i].t, tasks[i].at
		err := at.Err
		if err == nil && !t.hasEnded() {
			err = m.advance(ctx, t, at, surveyed, deadline)
		}
		if err != nil {
			t.fail(fmt.Errorf("partition %d: %w", at.Number, explainDenied(err, "Read")))
		}
	})
}

// hasEnded reports whether this round has found that no partition of the topic needs to go on.
func (t *topic) hasEnded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return gravity(t.err) > 1 || errors.Is(t.err, errEnded)
}

// hasWork reports whether a partition is due, going by the last survey.
func (t *topic) hasWork() bool {
	if t.err != nil || !t.copying() {
		return false
	}
	for i := range t.Partitions {
		if at, p := &t.Partitions[i], t.partitions[i]; p.next() < at.Stable && p.due(at, t.policy) {
			return true
		}
	}
	return false
}

// inParallel calls f for 0 to n-1.
func (m *Mover) inParallel(n int, f func(i int)) {
	var calls errgroup.Group
	calls.SetLimit(m.opts.Parallel)
	for i := range n {
		calls.Go(func() error {
			f(i)
			return nil
		})
	}
	_ = calls.Wait() // No call returns an error.
}
