package migrate

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/sdk"
)

// names reports whether a topic is selected by its own name, and not only by a pattern.
func (s Selection) names(topic string) bool { return slices.Contains(s.Include, topic) }

// selects reports whether the mover works on a topic.
func (m *Mover) selects(topic string) bool { return m.opts.Topics.Has(topic) && !m.leftOut[topic] }

// leaveOutDeleted drops the topics whose streams were deleted, unless they are named. A copy would bring their records back.
func (m *Mover) leaveOutDeleted(ctx context.Context, topics []*topic) []*topic {
	deleted := make([]bool, len(topics))
	m.inParallel(len(topics), func(i int) {
		request := m.beginRequest(topics[i])
		if !request.GetUnlessDeleted() {
			return
		}
		request.DryRun = true
		_, err := call(ctx, m.target.Begin, request) // After any other error, the request that begins the copy decides.
		deleted[i] = errors.Is(err, sdk.ErrStreamDeleted)
	})
	var kept []*topic
	for i, t := range topics {
		if !deleted[i] {
			kept = append(kept, t)
			continue
		}
		m.leftOut[t.Name] = true
		delete(m.topics, t.Name)
		m.warnf("topic %[1]s is left out, because stream %[2]s was deleted; to copy it again, name it with --topics %[1]s", t.Name, m.streamOf(t.Name))
	}
	return kept
}
