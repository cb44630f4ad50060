package queueapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// queueHost implements [queue.Host].
type queueHost struct {
	*state
	codec *api.BatchCodec
	// leaders saves a broker without a replica of a shard from reading the catalog for every call.
	leaders *ttlcache.Cache[meta.ShardID, *meta.NotLeader]
}

func (h *queueHost) Go(name string, task func(context.Context)) { h.broker.GoQueue(name, task) }

func (h *queueHost) Cluster() meta.Lineage { return h.broker.Branch() }

func (h *queueHost) KeepInUse(ctx context.Context, q queue.Ref, inUse func() bool) {
	for ctx.Err() == nil {
		st, err := h.broker.Streams().Get(ctx, q.Stream, q.Incarnation)
		if err == nil && st.Config.TTL != 0 {
			if inUse() { // This broker may lead the shard for less than one interval.
				_ = h.core.CheckExpiry(ctx, &st.StreamRow, true)
			}
			h.core.RenewWhile(ctx, &st.StreamRow, inUse)
		}
		if err == nil || api.IsGone(err) || h.core.Pause(ctx, time.Second) != nil {
			return
		}
	}
}

func (h *queueHost) Charge(ctx context.Context, q queue.Ref, bytes int) (refund func(), _ error) {
	t := h.core.Quotas.Tenant(q.Stream.Namespace)
	if t == nil || bytes == 0 {
		return func() {}, nil
	}
	err := t.Store(ctx, int64(bytes))
	if _, exceeded := errors.AsType[*catalog.QuotaExceeded](err); exceeded {
		err = fmt.Errorf("%w: %w", job.ErrDeferred, err)
	}
	return func() { t.Unstore(int64(bytes)) }, err
}

func (h *queueHost) Lead(ctx context.Context, id meta.ShardID) (queue.Shard, error) {
	return h.broker.LeadQueue(ctx, id)
}

func (h *queueHost) Peek(ctx context.Context, id meta.ShardID, group string) (queue.State, error) {
	stored, err := h.broker.Positions(ctx, id, group)
	ends := stored.With(stored.Transactions)
	st := queue.State{Start: stored.Start, Tail: stored.Tail, Hidden: ends.Hidden, Unstable: ends.Unstable}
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

func (h *queueHost) MayRepeat(at meta.Micros) bool { return h.broker.MayRepeat(at) }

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
			return out, api.CorruptBatch(e, err)
		} else if err != nil || space <= 0 { // The records before an error can still be delivered.
			cursor.Unread(&page, out.Next)
			return out, nil
		}
	}
	out.Next = page.Next
	return out, nil
}

func (h *queueHost) FindTime(ctx context.Context, id meta.ShardID, at meta.Micros) (meta.Offset, error) {
	cursor, err := h.broker.Reads().OpenAt(ctx, id, 0)
	if err != nil {
		return 0, err
	}
	defer cursor.Close()
	cursor.AllowHibernation()
	return cursor.FindTime(ctx, at)
}

func (h *queueHost) Growths(ctx context.Context, id meta.ShardID) (list []queue.Growth, _ error) {
	st, err := h.broker.Streams().GetHeld(ctx, id.Stream, id.Incarnation)
	if err != nil {
		return nil, err
	}
	row := st.StreamRow
	if id.Shard >= row.Shards { // The cached row is older than the shard.
		if row, err = h.catalog.Stream(ctx, id.Stream); err != nil {
			return nil, err
		}
	}
	var at meta.Micros
	for _, g := range row.Growths() {
		at = max(at, g.Time) // If a slow clock has dated the later growth, two shards would wait for each other.
		list = append(list, queue.Growth{Time: at, Settled: at + micros(catalog.LateProducers), Before: g.Shards, After: g.Grown})
	}
	return list, nil
}

func (h *queueHost) Feed(ctx context.Context, q queue.Ref) (queue.Feed, error) {
	st, err := h.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
	if err != nil {
		return nil, err
	}
	if !st.Config.IsFeed() {
		return nil, nil
	}
	return h.broker.Purges(), h.broker.Purges().Await(ctx)
}

// decode appends the records of a batch from an offset on while there is space. It returns the
// offset of the first record that it did not take.
func (h *queueHost) decode(id meta.ShardID, e *entry.Entry, from meta.Offset, space *int, records *[]queue.Record) (meta.Offset, error) {
	compressed := h.codec.Enter(e.Payload)
	if compressed {
		defer h.codec.Leave()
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
				api.Detach(&r)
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

func (h *queueHost) Route(ctx context.Context, c queue.Call) (reply queue.Reply[any], err error) {
	// The policy has no patience, because a receiver must go on to the shards that have a leader.
	err = h.core.Retry(ctx, api.RetryPolicy{Effect: api.NotIdempotent, Retries: h.core.Retries.Queue}, func() (err error) {
		reply, err = h.callLeader(ctx, c)
		return err
	})
	if err == nil {
		return reply, nil
	}
	switch f := api.Classify(err); f.Class {
	case api.ClassDeleted, api.ClassNotFound:
		h.broker.Streams().Forget(c.Shard.Stream)
		err = meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", c.Shard.Stream, c.Shard.Incarnation)
	case api.ClassNotLeader: // The client must not be sent to the leader of one shard.
		if leader, ok := f.Details.(*meta.NotLeader); ok && errors.Is(err, api.ErrNotDelivered) {
			err = meta.Errorf(meta.ErrUnavailable, "shard %s: its leader, broker %s, cannot be reached: try again", c.Shard, leader.Leader)
		} else {
			err = meta.Errorf(meta.ErrUnavailable, "shard %s is changing its leader: try again", c.Shard)
		}
		if f.MayHaveApplied {
			err = api.OutcomeUnknown(err)
		}
	}
	return queue.Reply[any]{}, err
}

// callLeader makes one attempt to run a call on the shard's leader.
func (h *queueHost) callLeader(ctx context.Context, c queue.Call) (queue.Reply[any], error) {
	leader, cached := h.leaders.Get(c.Shard)
	if !cached {
		reply, err := h.queues.Serve(ctx, c)
		_, settles := c.Request.(queue.SettleRequest)
		if err != nil && settles && h.core.Draining.Err() != nil && !api.IsOutcomeUnknown(err) {
			// A broker that stops names no leaders, but must still give back the leases that it could not deliver.
			if row, failed := h.catalog.Shard(ctx, c.Shard); failed == nil && row.Leader.Broker != h.core.Self().Broker {
				err = &meta.NotLeader{Leader: row.Leader.Broker}
			}
		}
		leader, _ = errors.AsType[*meta.NotLeader](err)
		if !api.RefusedByFollower(err) || leader == nil || leader.Leader == "" {
			return reply, err
		}
		h.leaders.Put(c.Shard, leader)
	}
	reply, err := h.forward(ctx, leader, c)
	if err == nil {
		return reply, nil
	}
	h.leaders.Delete(c.Shard)
	if errors.Is(err, api.ErrNotDelivered) {
		return reply, errors.Join(leader, api.ErrNotDelivered) // As in OrForward, this counts as a redirect.
	}
	// This broker would name the former leader for a moment longer.
	if next, ok := api.Classify(err).Details.(*meta.NotLeader); ok && next.Leader != "" && next.Leader != h.core.Self().Broker {
		h.leaders.Put(c.Shard, next)
	}
	return reply, err
}

func (h *queueHost) forward(ctx context.Context, to *meta.NotLeader, c queue.Call) (queue.Reply[any], error) {
	hop := h.core.HopTo(h.core.BrokerCaller(), to.Leader)
	hop.Address = cmp.Or(hop.Address, to.Address)
	return api.CallBroker(h.core, hop, func(leader Forwarder) (queue.Reply[any], error) {
		if !h.catalog.Enabled(catalog.FeatureTypedQueueCalls) { // The leader may run release 0.5.0.
			return leader.CallQueueShard(ctx, c)
		}
		return leader.RunQueueOperation(ctx, c)
	})
}

func (h *queueHost) DeadLetters(ctx context.Context, q queue.Ref, create bool) (meta.ShardID, error) {
	name := meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group)
	st, err := h.broker.Streams().GetHeld(ctx, name, 0)
	if !create || !errors.Is(err, meta.ErrNotFound) {
		return st.Shard(0), err
	}
	want := catalog.CreateStream{Shards: queue.InternalShards, Owner: q.Stream.Namespace, QueueOf: q.Stream}
	id, err := h.core.CreateAttached(ctx, q.Stream, q.Incarnation, q.Group, want)
	h.core.Quotas.Tenant(q.Stream.Namespace).Refused(err)
	return id, err
}

func (h *queueHost) DeleteDeadLetters(ctx context.Context, q queue.Ref) error {
	if err := h.core.DeleteDeadLetters(ctx, q.Stream, q.Incarnation, q.Group); err != nil {
		return err
	}
	h.listing.prune(ctx, q.Stream)
	return nil
}
