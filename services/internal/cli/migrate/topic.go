package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

const (
	// refreshEvery is how often the configs of a topic and the state of its copy are read again.
	refreshEvery = 30 * time.Second
	// retentionShare is the part of a topic's retention that may wait at the source, and that one segment may hold.
	retentionShare = 8
	// maxWait is how long the records of a quiet partition wait at the source for a full segment.
	maxWait = time.Hour
	// minSegmentBytes keeps a low retention by size from costing an object for each batch.
	minSegmentBytes = 128 << 10
	// maxRestarts is how often one mover begins a compacted topic again.
	maxRestarts = 3
)

// topic is what a mover knows of a topic and its copy.
type topic struct {
	source.Topic
	cluster string
	configs map[string]string
	policy  policy

	copy       *varvev1.TopicCopy // It is nil until the copy has begun.
	partitions []*partition
	refreshed  time.Time // It is zero if the copy has to be read again.
	restarts   int

	mu  sync.Mutex
	err error // The gravest failure in this round.
}

// policy is what a topic's configs mean for its copy.
type policy struct {
	segmentBytes int
	// wait is how long records may stay uncopied.
	wait time.Duration
	// compacted says that null values are removed after deleteRetention.
	compacted       bool
	deleteRetention time.Duration
	// Null values from before earlierUntil may have been removed after earlierRetention, which is shorter.
	earlierRetention time.Duration
	earlierUntil     time.Time
}

// remember adds what Varve knows of the topic's earlier configs.
func (p *policy) remember(c *varvev1.TopicCopy) {
	if raised := c.GetDeleteRetentionRaiseTime(); raised != nil {
		p.earlierRetention = c.GetEarlierDeleteRetention().AsDuration()
		p.earlierUntil = raised.AsTime()
	}
}

// tooLate reports whether the source can have removed a null value that a copy did not have at a time when it was complete.
func (p policy) tooLate(complete time.Time) bool {
	since := time.Since(complete)
	return p.compacted && since >= p.deleteRetention || complete.Before(p.earlierUntil) && since >= p.earlierRetention
}

func policyOf(configs map[string]string, segmentBytes int) policy {
	const century = 100 * 365 * 24 * time.Hour
	number := func(name string) (int64, bool) {
		n, err := strconv.ParseInt(configs[name], 10, 64)
		return n, err == nil && n >= 0
	}
	duration := func(name string) time.Duration {
		if ms, limited := number(name); limited {
			return time.Duration(min(ms, century.Milliseconds())) * time.Millisecond
		}
		return century
	}
	p := policy{segmentBytes: segmentBytes, wait: maxWait, compacted: strings.Contains(configs["cleanup.policy"], "compact")}
	if p.compacted {
		p.deleteRetention = duration("delete.retention.ms")
		p.wait = min(p.wait, p.deleteRetention/retentionShare)
	}
	if strings.Contains(configs["cleanup.policy"], "delete") {
		p.wait = min(p.wait, duration("retention.ms")/retentionShare)
		if bytes, limited := number("retention.bytes"); limited {
			p.segmentBytes = int(min(max(bytes/retentionShare, minSegmentBytes), int64(segmentBytes)))
		}
	}
	p.wait = max(p.wait, time.Second)
	return p
}

// fatal is a failure after which a copy can never be equal to its topic.
type fatal struct{ error }

func fatalf(format string, args ...any) error { return fatal{fmt.Errorf(format, args...)} }

// errStale says that a compacted topic may have lost a null value whose key the copy has.
var errStale = errors.New("it has not caught up within delete.retention.ms, so deleted keys could return")

// gravity orders the failures of a topic.
func gravity(err error) int {
	_, isFatal := errors.AsType[fatal](err)
	switch {
	case isFatal:
		return 3
	case errors.Is(err, errStale):
		return 2
	case err != nil:
		return 1
	}
	return 0
}

func (t *topic) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if gravity(err) > gravity(t.err) {
		t.err = err
	}
}

func (t *topic) copying() bool { return t.copy.GetState() == varvev1.CopyState_COPY_STATE_COPYING }

// needsRefresh reports whether the mover's knowledge of the copy is too old, or does not fit the topic.
func (t *topic) needsRefresh() bool {
	if stateOf(t.copy) == Promoted { // Its stream now belongs to its users.
		return false
	}
	changed := t.copying() && len(t.Partitions) > len(t.partitions) || t.checkIdentity() != nil
	return changed || time.Since(t.refreshed) >= refreshEvery
}

func (m *Mover) beginRequest(t *topic) *varvev1.BeginCopyRequest {
	r := &varvev1.BeginCopyRequest{Stream: m.streamOf(t.Name), Source: t.cluster, TopicId: t.IDText(), Shards: uint32(len(t.Partitions))}
	r.UnlessDeleted = t.copy == nil && !m.opts.Topics.names(t.Name)
	for _, name := range slices.Sorted(maps.Keys(t.configs)) {
		r.Configs = append(r.Configs, &varvev1.TopicConfig{Name: name, Value: t.configs[name]})
	}
	return r
}

// refresh begins or updates the copy of a topic. Restart is the incarnation of a copy to replace, or 0.
func (m *Mover) refresh(ctx context.Context, t *topic, restart uint64) error {
	request := m.beginRequest(t)
	request.RestartIncarnation = restart
	request.MustExist = t.copy != nil
	c, err := call(ctx, m.target.Begin, request)
	if err != nil {
		return err
	}
	t.adopt(c)
	t.policy = policyOf(t.configs, m.opts.SegmentBytes)
	t.policy.remember(c)
	t.refreshed = time.Now()
	return t.checkIdentity()
}

// adopt takes the state of the copy from Varve.
func (t *topic) adopt(c *varvev1.TopicCopy) {
	if c.GetIncarnation() != t.copy.GetIncarnation() {
		t.partitions = nil
	}
	t.copy = c
	for i, shard := range c.GetShards() {
		if i == len(t.partitions) {
			t.partitions = append(t.partitions, newPartition())
		}
		t.partitions[i].adopt(shard)
	}
}

// checkIdentity returns a [fatal] if the topic is no longer the one that is being copied.
func (t *topic) checkIdentity() error {
	if !t.copying() {
		return nil
	}
	if t.recreated() {
		return fatalf("the topic was deleted and created again at the source")
	}
	return nil
}

// recreated reports whether the source shows another topic under the name of the one that was copied.
func (t *topic) recreated() bool {
	was := t.copy.GetTopicId()
	return was != "" && was != t.IDText()
}

// settle acts on the failure that a topic has had in this round.
func (m *Mover) settle(ctx context.Context, t *topic) {
	if t.err == nil {
		return
	}
	t.refreshed = time.Time{}
	if errors.Is(t.err, errStale) && t.restarts == maxRestarts {
		t.err = fatalf("%v; raise that config at the source", errStale)
	}
	if _, isFatal := errors.AsType[fatal](t.err); isFatal {
		request := &varvev1.StopCopyRequest{Stream: t.copy.GetStream(), Incarnation: t.copy.GetIncarnation(), Reason: t.err.Error()}
		if c, err := call(ctx, m.target.Stop, request); err == nil { // Otherwise a later round finds the failure again.
			t.adopt(c)
			t.err = nil
		}
		return
	}
	if errors.Is(t.err, errStale) {
		m.warnf("topic %s is copied again from its start: %v", t.Name, errStale)
		if t.err = m.refresh(ctx, t, t.copy.GetIncarnation()); t.err == nil {
			t.restarts++
		}
	}
}
