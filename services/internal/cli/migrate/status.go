package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// State is how far a topic has moved.
type State string

// The states of a topic.
const (
	NotCopied State = "not copied"
	Copying   State = "copying"
	Stopped   State = "stopped"
	Promoting State = "promoting"
	Promoted  State = "promoted"
)

// TopicStatus compares a topic with its copy.
type TopicStatus struct {
	Topic      string `json:"topic"`
	State      State  `json:"state"`
	Partitions int    `json:"partitions"`
	// Records and Bytes are what the copy holds. They are 0 after the promotion.
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
	// Behind counts the offsets that only the source has. After the promotion, they were written too late.
	Behind int64 `json:"behind"`
	// Overtaken counts the offsets that the source deleted before the copy reached them.
	Overtaken uint64 `json:"overtaken"`
	// Problem is empty unless something fails, or needs an operator.
	Problem string `json:"problem,omitempty"`
	// Compared is set by a deep status of a promoted topic.
	Compared *Comparison `json:"compared,omitempty"`
}

func stateOf(c *varvev1.TopicCopy) State {
	switch c.GetState() {
	case varvev1.CopyState_COPY_STATE_COPYING:
		return Copying
	case varvev1.CopyState_COPY_STATE_STOPPED:
		return Stopped
	case varvev1.CopyState_COPY_STATE_PROMOTING:
		return Promoting
	case varvev1.CopyState_COPY_STATE_PROMOTED:
		return Promoted
	}
	return NotCopied
}

func (t *topic) status() TopicStatus {
	s := TopicStatus{Topic: t.Name, State: stateOf(t.copy), Partitions: max(len(t.Partitions), len(t.partitions))}
	for _, p := range t.partitions {
		s.Records += p.progress.GetRecords()
		s.Bytes += p.progress.GetBytes()
		s.Overtaken += p.progress.GetOvertaken()
	}
	ended := s.State == Promoting || s.State == Promoted
	for i, at := range t.Partitions {
		copied, end := int64(0), at.Stable
		if i < len(t.partitions) {
			copied = t.partitions[i].next()
		}
		switch {
		case ended && t.recreated(): // A forgotten producer can create a deleted topic again.
			copied, end = 0, at.End
		case ended:
			end = at.End
		default:
			copied = max(copied, at.Start)
		}
		if at.Err == nil {
			s.Behind += max(end-copied, 0)
		}
	}
	switch {
	case s.State == Stopped:
		s.Problem = fmt.Sprintf("%s; to copy it again, run `varve stream delete %s --yes`", t.copy.GetStopReason(), t.copy.GetStream())
	case ended && s.Behind > 0:
		s.Problem = fmt.Sprintf("the source has got %s since the promotion, which Varve lacks: a producer has written to Kafka", unit.Count(s.Behind, "offset"))
	case t.err != nil && !errors.Is(t.err, errEnded):
		s.Problem = t.err.Error()
	}
	return s
}

// Status compares the ends of the selected topics with those of their copies. With deep, it also compares the records
// of the promoted ones. It changes nothing.
func (m *Mover) Status(ctx context.Context, deep bool) ([]TopicStatus, error) {
	topics, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	copies, err := m.describe(ctx, topics)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(copies, func(name string, _ *varvev1.TopicCopy) bool { return !m.opts.Topics.Has(name) })
	all := []TopicStatus{}
	for _, t := range topics {
		if c := copies[t.Name]; c != nil {
			t.adopt(c)
			t.fail(m.diagnose(ctx, t))
		}
		delete(copies, t.Name)
		s := t.status()
		if deep && s.State == Promoted && t.err == nil {
			var differs error
			if s.Compared, differs = m.compare(ctx, t); differs != nil {
				s.Problem = strings.TrimPrefix(s.Problem+"; "+differs.Error(), "; ")
			}
		}
		all = append(all, s)
	}
	for name, c := range copies {
		t := &topic{err: errors.New("the source does not have this topic, or does not show it to this user")}
		t.Name = name
		t.adopt(c)
		all = append(all, t.status())
	}
	slices.SortFunc(all, func(a, b TopicStatus) int { return cmp.Compare(a.Topic, b.Topic) })
	return all, context.Cause(ctx)
}

// diagnose returns what a round would find wrong with a copy.
func (m *Mover) diagnose(ctx context.Context, t *topic) error {
	if t.copy.GetSource() != t.cluster {
		return fmt.Errorf("its stream is a copy from the Kafka cluster %s, and not from %s", t.copy.GetSource(), t.cluster)
	}
	if stateOf(t.copy) == Promoting {
		return errors.New("its promotion has not finished: run `varve migrate promote` again if it was interrupted")
	}
	if err := t.checkIdentity(); err != nil {
		return err
	}
	for i := range t.Partitions {
		at := &t.Partitions[i]
		err := at.Err
		if err == nil && t.copying() && i < len(t.partitions) {
			err = m.verify(ctx, t, at, t.partitions[i])
		}
		if err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	return nil
}

// describe returns the copies of topics by name, and also all other unfinished copies of the namespace.
func (m *Mover) describe(ctx context.Context, topics []*topic) (map[string]*varvev1.TopicCopy, error) {
	const namesPerCall = 100
	copies := map[string]*varvev1.TopicCopy{}
	add := func(r *varvev1.DescribeCopiesRequest) (next string, _ error) {
		r.Namespace = m.opts.Namespace
		page, err := call(ctx, m.target.Describe, r)
		for _, c := range page.GetCopies() {
			copies[strings.TrimPrefix(c.GetStream(), m.opts.Namespace+"/")] = c
		}
		return page.GetNextPageToken(), err
	}
	for token, more := "", true; more; more = token != "" {
		var err error
		if token, err = add(&varvev1.DescribeCopiesRequest{PageToken: token}); err != nil {
			return nil, err
		}
	}
	var others []string
	for _, t := range topics {
		if copies[t.Name] == nil && m.checkName(t) == nil {
			others = append(others, t.Name)
		}
	}
	for names := range slices.Chunk(others, namesPerCall) {
		if _, err := add(&varvev1.DescribeCopiesRequest{Names: names}); err != nil {
			return nil, err
		}
	}
	return copies, nil
}
