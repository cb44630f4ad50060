package kafka

import (
	"errors"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
)

// A client sends further batches before it learns that one was refused. If they were stored, its
// retry would come after them. This file refuses them too.
//
// A batch without a producer id has nothing that shows its order, so it is refused if it arrives
// before the response that reports an earlier refusal. Sequence numbers order the other batches,
// except at a shard that does not know the producer yet and would let it begin anywhere.
//
// A gap in the sequence is not reported as such while the client is going to retry the batch that
// is missing. librdkafka answers OUT_OF_ORDER_SEQUENCE_NUMBER with a new epoch, in which it sends the
// unacknowledged batches of all partitions again, and so duplicates those that were stored.

const (
	// refusalDelay is for how long no batch must have been submitted before the refusal of one without
	// a producer id is reported. The batches that the client has already sent then arrive before it.
	refusalDelay = 10 * time.Millisecond
	// unstoredFor is how long a producer's unstored batch is remembered. The client may have sent it
	// to another broker since. It is measured with [lanes.now].
	unstoredFor = time.Minute
	// The numbers of lanes at which idle ones are first removed, and at which all idle ones are.
	fewLanes, manyLanes = 1024, 16384
)

// lanes orders the batches of one connection. Its lock is taken under the locks of shards.
type lanes struct {
	mu      sync.Mutex
	all     map[topicPartition]*lane
	pruneAt int

	submitting int       // The sum over all lanes.
	activeAt   time.Time // When a batch was last submitted or refused.

	pausedAt time.Time     // When submitting last rose from 0.
	paused   time.Duration // For how long it was above 0 before that.
}

// now is a clock that stands still while batches are being submitted. The connection is not read
// then, so its next batch may have been sent long before it arrives. The caller holds ls.mu.
func (ls *lanes) now() time.Time {
	if ls.submitting > 0 {
		return ls.pausedAt.Add(-ls.paused)
	}
	return time.Now().Add(-ls.paused)
}

type topicPartition struct {
	topic     string
	partition int32
}

// lane is the batches of one connection for one partition.
type lane struct {
	open       int // Batches that no response has reported yet.
	submitting int // Those of them that may not have reached the shard.

	refusals uint64 // Batches that have failed for a reason of their own.
	told     uint64 // Those of them that a response has reported.
	refusal  error  // The latest such reason.

	// The first batch of the latest producer that is not known to be stored, and when it came.
	unstored   batch.Producer
	unstoredAt time.Time // Zero if there is none.

	// The first batch of the latest producer that the client has to retry, and when it last failed.
	retry   batch.Producer
	retryAt time.Time // Zero if there is none.
}

// ticket is the place of one batch in its lane. The lock of its lanes guards it.
type ticket struct {
	lanes    *lanes
	lane     *lane
	producer batch.Producer
	follows  bool   // See [recordapi.SubmitRequest.Follows].
	told     uint64 // The lane's value when the batch arrived.

	behind   bool // It was refused because of an earlier batch.
	refused  bool // It counts among the lane's refusals.
	reported bool
}

func (*lanes) close() {}

// enter gives a batch the next place in its lane. It reports whether an earlier batch of the lane
// may still be on its way to the shard.
func (ls *lanes) enter(t *ticket, key topicPartition, p batch.Producer) (busy bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.all[key]
	if l == nil {
		ls.prune()
		l = new(lane)
		ls.all[key] = l
	}
	*t = ticket{lanes: ls, lane: l, producer: p, told: l.told}
	if ls.submitting++; ls.submitting == 1 {
		ls.pausedAt = time.Now()
	}
	if p.Idempotent() {
		now := ls.now()
		t.follows = now.Sub(l.unstoredAt) < unstoredFor && comesAfter(p, l.unstored)
		if !t.follows {
			l.unstored, l.unstoredAt = p, now
		}
	}
	l.open++
	l.submitting++
	return l.submitting > 1
}

// comesAfter reports whether p is a later batch of the same producer and epoch. Sequences wrap around.
func comesAfter(p, earlier batch.Producer) bool {
	ahead := (p.Sequence - earlier.Sequence) & math.MaxInt32
	return p.ID == earlier.ID && p.Epoch == earlier.Epoch && ahead > 0 && ahead < 1<<30
}

// awaits reports whether the lane remembers an unstored batch of p's id and epoch.
func (l *lane) awaits(p batch.Producer) bool {
	return !l.unstoredAt.IsZero() && l.unstored.ID == p.ID && l.unstored.Epoch == p.Epoch
}

// prune bounds the number of lanes. The caller holds ls.mu.
func (ls *lanes) prune() {
	if len(ls.all) < max(ls.pruneAt, fewLanes) {
		return
	}
	crowded, now := len(ls.all) >= manyLanes, ls.now()
	maps.DeleteFunc(ls.all, func(_ topicPartition, l *lane) bool {
		return l.open == 0 && (crowded || min(now.Sub(l.unstoredAt), now.Sub(l.retryAt)) >= unstoredFor)
	})
	ls.pruneAt = 2 * len(ls.all)
}

// guard returns an error if the batch is behind a refused one.
func (t *ticket) guard() error {
	t.lanes.mu.Lock()
	defer t.lanes.mu.Unlock()
	l := t.lane
	if l.refusals == t.told {
		return nil
	}
	earlier := api.Classify(l.refusal)
	if t.producer.Idempotent() && !earlier.Retryable {
		return nil // The shard's answer tells the client more.
	}
	t.behind = true
	return meta.Errorf(meta.ErrUnavailable, "the batch was not stored, because an earlier one for this partition failed: %s", earlier.Message)
}

// submitted notes that the batch has reached its shard or has failed.
func (t *ticket) submitted() {
	t.lanes.mu.Lock()
	defer t.lanes.mu.Unlock()
	t.lane.submitting--
	ls := t.lanes
	ls.activeAt = time.Now()
	if ls.submitting--; ls.submitting == 0 {
		ls.paused += ls.activeAt.Sub(ls.pausedAt)
	}
}

// finish notes the outcome of the batch, and returns the error for the client.
func (t *ticket) finish(err error) error {
	t.lanes.mu.Lock()
	defer t.lanes.mu.Unlock()
	if t.producer.Idempotent() {
		err = t.explainGap(err)
	}
	switch l := t.lane; {
	case err == nil && l.awaits(t.producer):
		l.unstoredAt = time.Time{}
	case err != nil && api.Classify(err).Class == api.ClassInvalid && !errors.Is(err, batch.ErrChecksum):
		// The client does not send this batch again.
	case err != nil && !t.behind && !t.reported:
		// A batch that is only behind refuses no others, or a client that always has a request in
		// flight would never get one through.
		l.refusals, l.refusal, t.refused, t.lanes.activeAt = l.refusals+1, err, true, time.Now()
	}
	return err
}

// explainGap remembers the batch that the client has to retry first, and replaces the error of a later one that has
// failed only for lack of it. The caller holds the lock.
func (t *ticket) explainGap(err error) error {
	l, now := t.lane, t.lanes.now()
	if err == nil {
		if !comesAfter(l.retry, t.producer) {
			l.retryAt = time.Time{}
		}
		return nil
	}
	f := api.Classify(err)
	afterRetry := now.Sub(l.retryAt) < unstoredFor && comesAfter(t.producer, l.retry)
	if !afterRetry && f.Retryable {
		l.retry = t.producer
		l.retryAt = now
	}
	if t.producer == l.retry && !f.Retryable { // The client gives this batch up.
		l.retryAt = time.Time{}
	}
	isGap := f.Class == api.ClassSequenceGap || f.Class == api.ClassUnknownProducer
	if !afterRetry || !isGap {
		return err
	}
	t.behind = true
	return meta.Errorf(meta.ErrUnavailable, "the batch was not stored, because the one with sequence %d must be retried first", l.retry.Sequence)
}

// delay returns how long the response must wait before it asks again whether it may report the
// batch. The waits end, because a connection reads only so many requests ahead of its responses.
func (t *ticket) delay() time.Duration {
	t.lanes.mu.Lock()
	defer t.lanes.mu.Unlock()
	switch {
	case !t.refused || t.producer.Idempotent():
		return 0
	case t.lanes.submitting > 0: // The connection is not being read.
		return refusalDelay
	}
	return refusalDelay - time.Since(t.lanes.activeAt)
}

// report notes that the client is about to learn the outcome, so that a retry may come next.
func (t *ticket) report() {
	t.lanes.mu.Lock()
	defer t.lanes.mu.Unlock()
	t.lane.open, t.reported = t.lane.open-1, true
	if t.refused {
		t.lane.told++
	}
}
