package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/limit/memory"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// QueueForwarder is a [Forwarder] that can reach the queues of another broker.
type QueueForwarder interface {
	CallQueueShard(context.Context, QueueCall) (QueueReply, error)
}

// queueHost implements [queue.Host].
type queueHost struct {
	*core
	service *queue.Service
	codec   *batchCodec
	// leaders saves a broker without a replica of a shard from reading the catalog for every call.
	leaders *ttlcache.Cache[meta.ShardID, *meta.NotLeader]
}

func newQueues(c *core) Queues {
	h := &queueHost{core: c, codec: newBatchCodec(c.opts.Memory), leaders: ttlcache.New[meta.ShardID, *meta.NotLeader](time.Second, 10_000)}
	h.service = queue.New(c.draining, h, c.opts.QueueMemory, c.opts.Memory.Account(memory.Queues), c.opts.Logger)
	c.queues, c.positioned = h.service, ttlcache.New[shardGroup, struct{}](time.Minute, 10_000)
	c.queueHost = h
	return Queues{c, h.service}
}

func (h *queueHost) Go(name string, task func(context.Context)) { h.broker.GoQueue(name, task) }

func (h *queueHost) Cluster() meta.Lineage { return h.broker.Branch() }

func (h *queueHost) KeepInUse(ctx context.Context, q queue.Ref, inUse func() bool) {
	for ctx.Err() == nil {
		st, err := h.broker.Streams().Get(ctx, q.Stream, q.Incarnation)
		if err == nil && st.Config.TTL != 0 {
			if inUse() { // This broker may lead the shard for less than one interval.
				_ = h.checkExpiry(ctx, &st.StreamRow, true)
			}
			h.renewWhile(ctx, &st.StreamRow, inUse)
		}
		if err == nil || isGone(err) || h.pause(ctx, time.Second) != nil {
			return
		}
	}
}

func (h *queueHost) Charge(ctx context.Context, q queue.Ref, bytes int) (refund func(), _ error) {
	t := h.quotas.Tenant(q.Stream.Namespace)
	if t == nil || bytes == 0 {
		return func() {}, nil
	}
	return func() { t.Unstore(int64(bytes)) }, t.Store(ctx, int64(bytes))
}

func (h *queueHost) Lead(ctx context.Context, id meta.ShardID) (queue.Shard, error) {
	return h.broker.LeadQueue(ctx, id)
}

func (h *queueHost) Peek(ctx context.Context, id meta.ShardID, group string) (queue.State, error) {
	stored, err := h.broker.Positions(ctx, id, group)
	st := queue.State{Start: stored.Start, Tail: stored.Tail, Hidden: stored.With(stored.Transactions).Hidden}
	st.Incarnation, st.Lineage, st.Now = id.Incarnation, stored.Lineage, h.broker.DueClock()
	if len(stored.Groups) > 0 {
		st.Position = stored.Groups[0]
	}
	return st, err
}

func (h *queueHost) Create(ctx context.Context, id meta.ShardID, group string, s entry.QueueSettings) error {
	_, err := h.broker.Commit(ctx, id, broker.Commit{Group: group, Queue: s})
	return err
}

func (h *queueHost) Forget(ctx context.Context, id meta.ShardID, group string) error {
	_, err := h.broker.Commit(ctx, id, broker.Commit{Group: group, Forget: true})
	return err
}

func (h *queueHost) Archive(ctx context.Context, id meta.ShardID) error {
	return h.broker.Archive(ctx, id)
}

func (h *queueHost) Trim(ctx context.Context, id meta.ShardID, before meta.Offset) error {
	// A snapshot may have captured these records as unfinished, and has yet to capture the records.
	if taking, err := h.broker.Snapshots().Taking(ctx); taking || err != nil {
		return err
	}
	_, err := h.broker.Trim(ctx, id, before)
	return err
}

func (h *queueHost) Read(ctx context.Context, id meta.ShardID, from meta.Offset, maxBytes int) (out queue.Records, _ error) {
	cursor, err := h.broker.Reads().OpenAt(ctx, id, from) // A status must not wake the shard.
	if err != nil {
		return out, err
	}
	defer cursor.Close()
	cursor.AllowHibernation() // A lane keeps its shard awake by itself.
	page, err := cursor.Read(ctx, from, maxBytes)
	if err != nil {
		return out, err
	}
	out.SkipAborted = (&reader.Page{Aborted: page.Aborted}).SkipAborted
	// Compressed batches may hold far more than maxBytes, so decoding has a limit of its own.
	space := max(4*maxBytes, 256<<10)
	for i := range page.Entries {
		e := &page.Entries[i]
		if out.Next, err = h.decode(id, e, from, &space, &out.List); err != nil && out.Next <= from {
			return out, corruptBatch(e, err)
		} else if err != nil || space <= 0 { // The records before an error can still be delivered.
			cursor.Unread(&page, out.Next)
			return out, nil
		}
	}
	out.Next = page.Next
	return out, nil
}

// decode appends the records of a batch from an offset on while there is space. It returns the
// offset of the first record that it did not take.
func (h *queueHost) decode(id meta.ShardID, e *entry.Entry, from meta.Offset, space *int, records *[]queue.Record) (meta.Offset, error) {
	compressed := h.codec.enter(e.Payload)
	if compressed {
		defer h.codec.leave()
	}
	all := h.codec.BoundedRecords
	if id.Stream.Internal() { // A dead letter has one header more than its record.
		all = h.codec.Records
	}
	at, large := e.Offset, len(e.Payload) > *space // A page must not keep more memory than it has space for.
	for r, err := range all(e.Payload) {
		dropped := errors.Is(err, batch.ErrTooManyHeaders)
		if dropped {
			err = nil
		}
		if err != nil || *space <= 0 {
			return at, err
		}
		if at >= from {
			if r.Offset = int64(at); compressed || large {
				detach(&r)
			}
			record := queue.Record{Record: r, Shard: id.Shard, AppendTime: e.Time, HeadersDropped: dropped}
			*records, *space = append(*records, record), *space-record.Size()
		}
		at++
	}
	return at, nil
}

func (h *queueHost) Append(ctx context.Context, id meta.ShardID, data []byte) error {
	if _, err := batch.Check(data); err != nil {
		return err
	}
	answered := make(chan error, 1)
	if err := h.broker.Append(ctx, id, broker.Append{Batch: data}, func(_ broker.Result, err error) { answered <- err }); err != nil {
		return err
	}
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnknown, "the dead letters were not acknowledged in time: %w", context.Cause(ctx))
	}
}

func (h *queueHost) Route(ctx context.Context, c queue.Call) (reply queue.Reply, err error) {
	// The policy has no patience, because a receiver must go on to the shards that have a leader.
	err = h.retry(ctx, RetryPolicy{Effect: NotIdempotent, Retries: h.retries.queue}, func() (err error) {
		reply, err = h.callLeader(ctx, c)
		return err
	})
	if err == nil {
		return reply, nil
	}
	switch f := Classify(err); f.Class {
	case ClassDeleted, ClassNotFound:
		h.broker.Streams().Forget(c.Shard.Stream)
		err = meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", c.Shard.Stream, c.Shard.Incarnation)
	case ClassNotLeader: // The client must not be sent to the leader of one shard.
		if leader, ok := f.Details.(*meta.NotLeader); ok && errors.Is(err, ErrNotDelivered) {
			err = meta.Errorf(meta.ErrUnavailable, "shard %s: its leader, broker %s, cannot be reached: try again", c.Shard, leader.Leader)
		} else {
			err = meta.Errorf(meta.ErrUnavailable, "shard %s is changing its leader: try again", c.Shard)
		}
		if f.MayHaveApplied {
			err = OutcomeUnknown(err)
		}
	}
	return queue.Reply{}, err
}

// callLeader makes one attempt to run a call on the shard's leader.
func (h *queueHost) callLeader(ctx context.Context, c queue.Call) (queue.Reply, error) {
	leader, cached := h.leaders.Get(c.Shard)
	if !cached {
		reply, err := h.service.Serve(ctx, c)
		if err != nil && c.Op == queue.OpSettle && h.draining.Err() != nil && !IsOutcomeUnknown(err) {
			// A broker that stops names no leaders, but must still give back the leases that it could not deliver.
			if row, failed := h.catalog.Shard(ctx, c.Shard); failed == nil && row.Leader.Broker != h.self().Broker {
				err = &meta.NotLeader{Leader: row.Leader.Broker}
			}
		}
		leader, _ = errors.AsType[*meta.NotLeader](err)
		if !refusedByFollower(err) || leader == nil || leader.Leader == "" {
			return reply, err
		}
		h.leaders.Put(c.Shard, leader)
	}
	reply, err := h.forward(ctx, leader, c)
	if err == nil {
		return reply, nil
	}
	h.leaders.Delete(c.Shard)
	if errors.Is(err, ErrNotDelivered) {
		return reply, errors.Join(leader, ErrNotDelivered) // As in orForward, this counts as a redirect.
	}
	// This broker would name the former leader for a moment longer.
	if next, ok := Classify(err).Details.(*meta.NotLeader); ok && next.Leader != "" && next.Leader != h.self().Broker {
		h.leaders.Put(c.Shard, next)
	}
	return reply, err
}

// refusedByFollower reports whether a call had no effect because it did not reach the leader.
func refusedByFollower(err error) bool {
	if err == nil {
		return false
	}
	f := Classify(err)
	return f.Class == ClassNotLeader && !f.MayHaveApplied
}

func (h *queueHost) forward(ctx context.Context, to *meta.NotLeader, c queue.Call) (queue.Reply, error) {
	hop := h.hopTo(h.brokerCaller(), to.Leader)
	hop.Address = cmp.Or(hop.Address, to.Address)
	if leader, ok := h.opts.Peers.Forwarder(hop).(QueueForwarder); ok && hop.Address != "" {
		return leader.CallQueueShard(ctx, c)
	}
	return queue.Reply{}, ErrNotDelivered
}

func (h *queueHost) DeadLetters(ctx context.Context, q queue.Ref, create bool) (meta.ShardID, error) {
	name := meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group)
	st, err := h.broker.Streams().GetHeld(ctx, name, 0)
	if !create || !errors.Is(err, meta.ErrNotFound) {
		return st.Shard(0), err
	}
	id, err := h.createAttached(ctx, q.Stream, q.Incarnation, q.Group, catalog.CreateStream{Shards: queue.InternalShards, Owner: q.Stream.Namespace})
	h.quotas.Tenant(q.Stream.Namespace).Refused(err)
	return id, err
}

// createAttached returns the first shard of the internal stream of a group, which it creates if necessary.
func (c *core) createAttached(ctx context.Context, source meta.StreamName, incarnation meta.Incarnation, group string, r catalog.CreateStream) (meta.ShardID, error) {
	r.Name = meta.DeadLetterStream(source, incarnation, group)
	row, _, err := c.catalog.Create(ctx, r)
	if errors.Is(err, meta.ErrExists) {
		row, err = c.catalog.Stream(ctx, r.Name)
	}
	if err != nil {
		return meta.ShardID{}, err
	}
	// A delete of the source that came first has not seen the new stream.
	now, err := c.catalog.Stream(ctx, source)
	if errors.Is(err, meta.ErrNotFound) || err == nil && now.Incarnation != incarnation {
		err = errors.Join(meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", source, incarnation),
			c.deleteDeadLetters(context.WithoutCancel(ctx), source, incarnation, group))
	}
	return row.Shard(0), err
}

func (h *queueHost) DeleteDeadLetters(ctx context.Context, q queue.Ref) error {
	return h.deleteDeadLetters(ctx, q.Stream, q.Incarnation, q.Group)
}

// deleteDeadLetters deletes the internal stream of a queue, if it has one.
func (c *core) deleteDeadLetters(ctx context.Context, source meta.StreamName, incarnation meta.Incarnation, group string) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Throttle)
	defer cancel()
	_, _, err := c.broker.Delete(ctx, meta.DeadLetterStream(source, incarnation, group), 0)
	if errors.Is(err, meta.ErrNotFound) {
		return nil
	}
	return err
}
