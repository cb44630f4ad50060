package recordapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

// submitLeadWait is how long Submit waits for a shard's election. It is short, because the client's
// batches for other shards wait too. The election goes on without the request.
const submitLeadWait = 5 * time.Second

// maxInlineBatch is the size up to which decompressing a batch costs less than a goroutine for it.
const maxInlineBatch = 32 << 10

// SubmitRequest appends one batch under Kafka's rules. The operation owns Batch.
type SubmitRequest struct {
	api.ShardRef
	Batch []byte // In any form that [batch.Codec.Normalize] accepts.
	// Memory, unless nil, is the buffer that Batch lies in. The caller holds it until done is called or
	// it stops waiting, and the broker for as long as it needs the batch.
	Memory *batch.Shared
	// Ack is [AckLeader] or [AckQuorum]. A batch with a producer id always waits for a quorum.
	Ack Ack
	// Follows says that an earlier batch of the same producer may not have been stored. A shard that
	// does not know the producer then refuses this batch.
	Follows bool
	// Transaction, unless it is empty, is the id to whose transaction the batch belongs. With Verify, that
	// must have the shard already.
	Transaction string
	Verify      bool
	// Guard, unless nil, can refuse the batch just before it enters the log. It is called under the
	// shard's lock.
	Guard func() error
	// Go, unless nil, runs the part of the operation that waits, or decompresses or compresses a large batch.
	// The batch then has its place in the shard's order only when that function has returned.
	Go func(func())
}

// SubmitResult says where a batch was stored.
type SubmitResult struct {
	First meta.Offset // Of the batch; for a retry, of its first copy.
	Start meta.Offset // Of the shard.
	// AppendTime is zero unless Kafka clients see the append time of the batch.
	AppendTime meta.Micros
}

// Submit passes a batch to a shard that this broker leads, and does not wait for the acknowledgement.
// It neither creates the stream nor forwards the request. Unlike [Records.Append], it corrects odd
// encodings and judges the producer by the rules of [replica.Propose.Relaxed].
//
// Unless Submit returns an error, it calls done once, possibly under the shard's lock. The caller
// should slow the client down by the returned time, which the namespace's quota asks for.
func (s Records) Submit(ctx context.Context, by api.Caller, r SubmitRequest, done func(SubmitResult, error)) (time.Duration, error) {
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Append, r.Stream)
	if err != nil {
		return 0, err
	}
	sub := &submission{records: s, caller: by, request: r, size: int64(len(r.Batch)), done: done}
	if err := sub.locate(ctx, n, want); err != nil {
		return 0, err
	}
	var delay time.Duration
	err = s.admitAppend(ctx, admission{stream: &sub.target.Stream, shard: r.Shard, batch: r.Batch, writer: kafkaWriter}, func() (err error) {
		delay, err = sub.charge(ctx)
		return err
	})
	if err != nil {
		return 0, err
	}
	sent := compressionOf(r.Batch)
	sub.compression, sub.recompresses = topicCompression(&sub.target.Config, sent)
	usesCodec := sent != batch.None || sub.recompresses
	if r.Go == nil || !usesCodec || len(r.Batch) <= maxInlineBatch {
		if err := sub.append(ctx, r.Go == nil); !errors.Is(err, broker.ErrWouldWait) {
			sub.fail(err)
			return delay, nil
		}
	}
	r.Go(func() { sub.fail(sub.append(ctx, true)) })
	return delay, nil
}

// compressionOf looks at a batch that may not be valid yet.
func compressionOf(data []byte) batch.Compression {
	const lowAttributes = 22
	if len(data) < batch.HeaderSize {
		return batch.None
	}
	return batch.Compression(data[lowAttributes] & 7)
}

// submission is one call of [Records.Submit].
type submission struct {
	records Records
	caller  api.Caller
	request SubmitRequest
	done    func(SubmitResult, error)

	target api.Target
	id     meta.ShardID
	tenant *quota.Tenant // Nil without a quota.
	size   int64         // Of the batch as it was sent.
	next   broker.Append // Its Batch is set once the batch has been validated.

	recompresses bool // The topic asks for another compression than the batch has.
	compression  recompress.Target
}

// locate finds the shard.
func (s *submission) locate(ctx context.Context, n meta.StreamName, want meta.Incarnation) (err error) {
	t, shard := &s.target, s.request.Shard
	if t.Stream, err = s.records.broker.Streams().GetHeld(ctx, n, want); err != nil {
		return err
	}
	if err := s.records.core.Cover(ctx, t, shard); err != nil {
		return err
	}
	if s.id, err = t.CheckShard(shard); err != nil {
		return meta.Errorf(meta.ErrNotFound, "%v", err)
	}
	return nil
}

// charge charges the tenant directly. A refund of the request's call would include its other batches.
func (s *submission) charge(ctx context.Context) (time.Duration, error) {
	if s.tenant = s.records.core.Quotas.Tenant(s.id.Stream.Namespace); s.tenant == nil {
		return 0, nil
	}
	if err := s.tenant.Store(ctx, s.size); err != nil {
		return 0, err
	}
	delay, err := s.tenant.Debit(s.size)
	if err != nil {
		s.tenant.Unstore(s.size)
	} else if call := s.caller.Call; call != nil {
		delay = max(delay, call.Batch(s.tenant))
	}
	return delay, err
}

// prepare validates the batch and fills in next. Unless wait is set, it may return broker.ErrWouldWait.
func (s *submission) prepare(ctx context.Context, wait bool) error {
	r, codec := &s.request, s.records.codec
	compressed := compressionOf(r.Batch) != batch.None
	if compressed {
		if err := s.takeSlot(ctx, wait); err != nil {
			return err
		}
	}
	var sent [batch.HeaderSize]byte
	copy(sent[:], r.Batch)
	data, info, err := codec.Normalize(r.Batch, s.valueLimit(compressed))
	if compressed {
		codec.Leave()
	}
	if limit := max(s.target.Effective.BatchLimit(), batch.MaxBatch); len(data) > limit {
		return meta.Errorf(meta.ErrInvalid, "%w: it has %d bytes in the standard encoding, and the limit is %d", batch.ErrTooLarge, len(data), limit)
	}
	if err == nil {
		err = s.records.checkRecords(ctx, &s.target.Stream, s.id.Shard, data, info, wait)
	}
	if err == nil && s.recompresses {
		data, err = s.recompress(ctx, data, s.compression, wait)
	}
	if errors.Is(err, broker.ErrWouldWait) {
		copy(r.Batch, sent[:]) // The next call normalizes the batch again, and verifies its checksum.
	}
	if err != nil {
		return err
	}
	s.next = broker.Append{
		Batch:      data,
		Memory:     broker.BatchMemory{Shared: r.Memory},
		Level:      replica.Quorum,
		Producer:   broker.ProducerRules{Relaxed: true, Resume: true, Follows: r.Follows},
		Conditions: broker.Conditions{Guard: r.Guard},
	}
	if r.Ack == AckLeader && !info.Producer.Idempotent() {
		s.next.Level = replica.Leader
	}
	return nil
}

// valueLimit returns the size of the largest value. Kafka limits only the size after compression, so the default
// limit does not apply to a compressed batch. A record must still fit into an uncompressed one, which compaction may write.
func (s *submission) valueLimit(compressed bool) int {
	t := &s.target
	limit := int(t.Effective.MaxRecordBytes)
	if !compressed || t.Config.Table || t.Config.MaxRecordBytes != 0 {
		return limit
	}
	inheritsLimit := limit < batch.MaxRecord || t.Namespace.Defaults.MaxRecordBytes != 0
	if inheritsLimit && !t.Config.KafkaRules {
		return limit
	}
	return max(limit, batch.MaxBatch-64<<10)
}

// append gives the batch to the broker. Unless wait is set, it may return broker.ErrWouldWait.
func (s *submission) append(ctx context.Context, wait bool) error {
	if s.next.Batch == nil {
		if err := s.prepare(ctx, wait); err != nil {
			return err
		}
	}
	b := s.records.broker
	s.next.Admission.NoWait = true
	if err := s.propose(ctx); !wait || !errors.Is(err, broker.ErrWouldWait) {
		return err
	}
	electing, cancel := context.WithTimeout(ctx, submitLeadWait)
	defer cancel()
	if _, err := b.Lead(electing, s.id); err != nil {
		return fmt.Errorf("stream %s: %w", s.id.Stream, err)
	}
	s.next.Admission = broker.Admission{Patience: s.records.throttle}
	return s.propose(ctx)
}

func (s *submission) propose(ctx context.Context) error {
	if r := &s.request; r.Transaction != "" {
		if err := s.records.transactions.Enlist(ctx, s.caller, s.id, &s.next, r.Transaction, r.Verify); err != nil {
			return err
		}
	}
	return s.records.broker.Append(ctx, s.id, s.next, s.answer)
}

// fail reports an error of append, if there is one.
func (s *submission) fail(err error) {
	if err != nil {
		s.answer(broker.Result{}, err)
	}
}

func (s *submission) answer(r broker.Result, err error) {
	if s.tenant != nil && (r.Duplicate || err != nil && !api.IsOutcomeUnknown(err)) {
		s.tenant.Unstore(s.size)
	}
	if err != nil {
		err = s.records.core.ExplainCommand(&s.target, err)
	}
	result := SubmitResult{First: r.First, Start: r.Start}
	if s.target.Config.TimestampTypes().ShowsAppendTime(r.Time) {
		result.AppendTime = r.Time
	}
	s.done(result, err)
}
