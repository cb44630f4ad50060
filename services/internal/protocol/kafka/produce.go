package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

const (
	// The timeout of a Produce request that has none, and the longest one.
	defaultProduceTimeout, maxProduceTimeout = 30 * time.Second, 2 * time.Minute
	// maxSubmitters is how many partitions of a request decompress or wait at the same time.
	maxSubmitters = 64
	// maxFrameRatio bounds the memory that a batch keeps alive while it waits for a quorum. A batch
	// that is a smaller fraction of its request is copied out of it.
	maxFrameRatio = 32
	// invalidRecordBytes is the memory that is charged for each invalid record that a response names.
	invalidRecordBytes = 1 << 10
)

// production is one Produce request between its arrival and its response.
type production struct {
	server  *Server
	call    *call
	request *kmsg.ProduceRequest
	topics  []topicRef
	batches []producedBatch // In the order of the request.

	unanswered atomic.Int32
	answered   chan struct{} // Closed when all batches are.

	submitters sync.WaitGroup
	slots      chan struct{} // Bounds the submitters; nil before the first.
}

// producedBatch is the batch of one partition.
type producedBatch struct {
	ticket
	result  recordapi.SubmitResult
	err     error
	invalid []recordapi.InvalidRecord
	done    atomic.Bool // Set after the fields above.
}

// produce returns once each batch has its place in its shard's log or has failed, which keeps the
// batches of a partition in order.
func (s *Server) produce(ctx context.Context, c *call, r *kmsg.ProduceRequest) func() kmsg.Response {
	timeout := defaultProduceTimeout
	if r.TimeoutMillis > 0 && r.Acks != 0 {
		timeout = min(time.Duration(r.TimeoutMillis)*time.Millisecond, maxProduceTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	count := 0
	for i := range r.Topics {
		count += len(r.Topics[i].Partitions)
	}
	p := &production{server: s, call: c, request: r, batches: make([]producedBatch, count), answered: make(chan struct{})}
	p.topics = resolveTopics(ctx, c, r.Topics, r.Version >= 13, func(t *kmsg.ProduceRequestTopic) (string, [16]byte) { return t.Topic, t.TopicID })
	p.unanswered.Store(int32(count) + 1)
	ls := attached(c, func(context.Context) *lanes { return &lanes{all: map[topicPartition]*lane{}} })
	next := 0
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			p.submit(ctx, ls, &p.batches[next], &p.topics[i], &r.Topics[i].Partitions[j])
			next++
		}
	}
	p.submitters.Wait()
	p.countAnswer()
	return func() kmsg.Response {
		defer cancel()
		select {
		case <-p.answered:
		case <-ctx.Done():
		}
		return p.respond(ctx)
	}
}

func (p *production) countAnswer() {
	if p.unanswered.Add(-1) == 0 {
		close(p.answered)
	}
}

// submit starts the append of one partition's batch.
func (p *production) submit(ctx context.Context, ls *lanes, b *producedBatch, topic *topicRef, in *kmsg.ProduceRequestTopicPartition) {
	stream, err := topic.stream(), topic.err
	producer, compression := peekBatch(in.Records)
	if ls.enter(&b.ticket, topicPartition{topic.lane(), in.Partition}, producer) {
		p.submitters.Wait() // The request names the partition twice.
	}
	done := func(result recordapi.SubmitResult, err error) {
		if invalid, ok := errors.AsType[*recordapi.InvalidRecords](err); ok {
			err = p.keepInvalid(b, invalid.Records)
		}
		b.result, b.err = result, b.finish(err)
		b.done.Store(true)
		p.countAnswer()
	}
	r := recordapi.SubmitRequest{
		ShardRef: api.ShardRef{Stream: stream, Shard: uint32(in.Partition)}, Batch: in.Records, Ack: recordapi.AckLeader, Follows: b.follows, Guard: b.guard,
	}
	if len(r.Batch) >= p.call.frameSize/maxFrameRatio {
		r.Memory = p.call.frame
	} else {
		r.Batch = bytes.Clone(r.Batch)
	}
	if p.request.Acks == -1 {
		r.Ack = recordapi.AckQuorum
	}
	if id := valueOf(p.request.TransactionID); id != "" {
		clearTransactional(r.Batch)
		r.Transaction, r.Verify = p.call.namespace+"/"+id, p.request.Version < produceJoins
	}
	background := false
	if len(p.batches) > 1 {
		r.Go = func(f func()) {
			background = true
			p.spawn(b, f)
		}
	}
	if err == nil {
		err = p.check(compression)
	}
	if err == nil {
		err = b.guard() // Submit might first wait for whatever failed the earlier batch.
	}
	if err == nil {
		var delay time.Duration
		if delay, err = p.server.api.Records.Submit(ctx, p.call.caller, r, done); delay > 0 {
			p.call.slowDown(delay)
		}
	}
	if err != nil {
		done(recordapi.SubmitResult{}, err)
	}
	if !background {
		b.submitted()
	}
}

// keepInvalid keeps the invalid records of a batch for the response (KIP-467), if there is memory for them.
// It returns the error of the batch. As in Kafka, that of a timestamp takes precedence.
func (p *production) keepInvalid(b *producedBatch, records []recordapi.InvalidRecord) error {
	if p.call.reserveSpare(int64(len(records)) * invalidRecordBytes) {
		b.invalid = records
	}
	for _, r := range records {
		if errors.Is(r.Err, recordapi.ErrCreateTime) {
			return refuse(CodeInvalidTimestamp, "%v", r.Err)
		}
	}
	return records[0].Err
}

// spawn runs the rest of a batch's submission beside that of the others.
func (p *production) spawn(b *producedBatch, f func()) {
	if p.slots == nil {
		p.slots = make(chan struct{}, maxSubmitters)
	}
	p.slots <- struct{}{}
	p.submitters.Go(func() {
		p.call.conn.contain(f)
		b.submitted()
		<-p.slots
	})
}

// peekBatch reads the header of a batch that is not validated yet.
func peekBatch(records []byte) (batch.Producer, batch.Compression) {
	var header kmsg.RecordBatch
	if header.ReadFrom(records) != nil || header.Magic != 2 {
		return batch.NoProducer(), batch.None
	}
	producer := batch.Producer{ID: header.ProducerID, Epoch: header.ProducerEpoch, Sequence: header.FirstSequence}
	if producer.Epoch < 0 {
		producer = batch.NoProducer()
	}
	return producer, batch.Compression(header.Attributes & 7)
}

// check applies the rules of the protocol that do not depend on the topic.
func (p *production) check(compression batch.Compression) error {
	switch r := p.request; {
	case r.Version < 3:
		return refuse(CodeUnsupportedVersion, "Produce version %d is not supported: use a client for Kafka 0.11 or later", r.Version)
	case r.Acks < -1 || r.Acks > 1:
		return refuse(CodeInvalidRequiredAcks, "acks=%d is not valid: use 0, 1 or all", r.Acks)
	case r.Version < 7 && compression == batch.Zstd:
		return refuse(CodeUnsupportedCompressionType, "zstd needs Produce version 7 or later")
	}
	return nil
}

// respond returns the response, or nil if the client expects none.
func (p *production) respond(ctx context.Context) kmsg.Response {
	if p.request.Acks == 0 {
		p.dropOrClose()
		return nil
	}
	for i := range p.batches {
		for b := &p.batches[i]; b.delay() > 0 && ctx.Err() == nil; {
			time.Sleep(b.delay())
		}
	}
	response := &kmsg.ProduceResponse{Topics: make([]kmsg.ProduceResponseTopic, len(p.request.Topics))}
	partitions, next := make([]kmsg.ProduceResponseTopicPartition, len(p.batches)), 0
	for i, topic := range p.request.Topics {
		response.Topics[i] = kmsg.ProduceResponseTopic{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: partitions[next : next+len(topic.Partitions)]}
		for j := range topic.Partitions {
			b, out := &p.batches[next], &partitions[next]
			next++
			out.Default()
			out.Partition = topic.Partitions[j].Partition
			if result, err := b.outcome(); err != nil {
				out.ErrorCode, out.ErrorMessage, out.BaseOffset = p.topics[i].code(p.code(err), err), message(err), -1
				out.ErrorRecords = b.errorRecords()
			} else {
				out.BaseOffset, out.LogStartOffset = int64(result.First), int64(result.Start)
				if result.AppendTime != 0 {
					out.LogAppendTime = int64(result.AppendTime / 1000)
				}
			}
			b.report()
		}
	}
	return response
}

// dropOrClose ends a request with acks=0. Closing the connection is the only way to report a
// failure. A failed batch stays unreported, so that those behind it are refused until then.
func (p *production) dropOrClose() {
	for i := range p.batches {
		b := &p.batches[i]
		if _, err := b.outcome(); err != nil {
			p.code(err)
			p.call.closeAfter(fmt.Errorf("a batch with acks=0 failed: %w", err))
			return
		}
		b.report()
	}
}

func (b *producedBatch) outcome() (recordapi.SubmitResult, error) {
	if !b.done.Load() {
		return recordapi.SubmitResult{}, meta.Errorf(meta.ErrUnknown, "the batch was not acknowledged in time and may be stored")
	}
	return b.result, b.err
}

func (b *producedBatch) errorRecords() (records []kmsg.ProduceResponseTopicPartitionErrorRecord) {
	if !b.done.Load() {
		return nil
	}
	for _, r := range b.invalid {
		records = append(records, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: int32(r.Index), ErrorMessage: message(r.Err)})
	}
	return records
}

// code returns the error code of a failed batch.
func (p *production) code(err error) int16 {
	code, f := p.call.code(err, nil), api.Classify(err)
	if _, own := errors.AsType[*refusal](err); own || f.Class == api.ClassInternal {
		return code
	}
	switch refused := notJoinedCode(err, p.request.Version >= 11); {
	case f.MayHaveApplied:
		return CodeRequestTimedOut // Clients take other codes to mean that nothing was written.
	case refused != CodeNone:
		return refused
	case errors.Is(err, batch.ErrTransactional): // The request has no transactional id.
		return CodeTransactionalIDAuthorizationFailed
	case errors.Is(err, batch.ErrTooLarge):
		return CodeMessageTooLarge
	case errors.Is(err, batch.ErrChecksum):
		return CodeCorruptMessage
	case errors.Is(err, batch.ErrCompression):
		return CodeUnsupportedCompressionType
	case f.Class == api.ClassInvalid:
		return CodeInvalidRecord
	case f.Class == api.ClassNoQuorum:
		return CodeNotEnoughReplicas
	case code == CodeKafkaStorageError, f.Class == api.ClassExhausted && f.Retryable:
		if p.request.Version < 4 { // These clients do not know the code.
			return CodeNotLeaderOrFollower
		}
		return CodeKafkaStorageError
	}
	return code
}
