package model

import (
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// write is an append by an idempotent producer, so it is safe to repeat.
type write struct {
	via       protocol
	producer  int64
	epoch     int16
	sequence  int32
	streamSeq string
	shard     uint32
	key       []byte
	values    []string
	token     string
	archive   bool
	delay     time.Duration
	sent      time.Time // Set with delay.
	kind      string    // The value of kindHeader. HTTP does not send it.
	answered  time.Time // Of the first acknowledgement, if apply has sent it.

	transaction *v1.TransactionProducer

	illegal bool   // Its sequence or its epoch must get it refused.
	offset  uint64 // From the last acknowledgement, or check.Anywhere.
}

func (w *write) String() string {
	text := fmt.Sprintf("%v to shard %d (%s", w.values, w.shard, w.via)
	if n := len(w.values); n > 20 {
		text = fmt.Sprintf("[%s to %s] to shard %d (%s", w.values[0], w.values[n-1], w.shard, w.via)
	}
	if w.epoch > 0 || w.sequence > 0 {
		text += fmt.Sprintf(", epoch %d, sequence %d", w.epoch, w.sequence)
	}
	if w.key != nil {
		text += ", key " + string(w.key)
	}
	if w.token != "" {
		text += ", fence token " + w.token
	}
	if w.delay > 0 {
		text += fmt.Sprint(", delay ", w.delay)
	}
	if w.kind != "" {
		text += ", kind " + w.kind
	}
	if w.archive {
		text += ", ack archive"
	}
	return text + ")"
}

func (r *run) newWrite(number uint32, via protocol, records int) *write {
	w := &write{via: via, shard: number}
	if via == viaHTTP {
		records = 1
	}
	for range records {
		w.values = append(w.values, r.unique(marker))
	}
	w.producer = r.serial.Add(1)
	return w
}

func (w *write) batch() []byte {
	var records []batch.Record
	var headers []batch.Header
	if w.delay > 0 {
		headers = append(headers, sdk.Delay(w.delay))
	}
	if w.kind != "" {
		headers = append(headers, batch.Header{Key: kindHeader, Value: []byte(w.kind)})
	}
	for _, value := range w.values {
		x := batch.Record{Key: w.key, Headers: headers, Time: w.producer}
		if value != "" { // Otherwise it is null, and deletes its key.
			x.Value = []byte(value)
		}
		records = append(records, x)
	}
	producer := batch.Producer{ID: w.producer, Epoch: w.epoch, Sequence: w.sequence}
	if t := w.transaction; t != nil {
		producer.ID, producer.Epoch = t.GetProducerId(), int16(t.GetEpoch())
	}
	data, err := new(batch.Codec).Encode(records, batch.None, producer)
	must(err)
	return data
}

// send reports whether a write is acknowledged. Otherwise a fence, a close or a table has refused it.
func (r *run) send(s *stream, w *write) bool {
	codes := []int16{kafka.CodePolicyViolation, kafka.CodeInvalidRecord}
	reasons := []v1.Reason{v1.Reason_REASON_FENCE_TOKEN, v1.Reason_REASON_STREAM_CLOSED}
	statuses := []int{http.StatusOK, http.StatusNoContent, http.StatusConflict, http.StatusPreconditionFailed}
	if w.illegal {
		codes = append(codes, kafka.CodeOutOfOrderSequenceNumber, kafka.CodeInvalidProducerEpoch)
		reasons = append(reasons, v1.Reason_REASON_SEQUENCE_GAP, v1.Reason_REASON_PRODUCER_FENCED)
		statuses = append(statuses, http.StatusForbidden, http.StatusBadRequest)
	}
	w.offset = check.Anywhere
	switch w.via {
	case viaKafka:
		answer, code := ask(r, &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 20000, Topics: []kmsg.ProduceRequestTopic{{
			Topic: s.topic(), Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(w.shard), Records: w.batch()}},
		}}}, func(a *kmsg.ProduceResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode }, codes...)
		w.offset = uint64(answer.Topics[0].Partitions[0].BaseOffset)
		return code == 0
	case viaHTTP:
		header := http.Header{
			"Content-Type": {"application/octet-stream"},
			"Producer-Id":  {fmt.Sprint(w.producer)}, "Producer-Epoch": {fmt.Sprint(w.epoch)}, "Producer-Seq": {fmt.Sprint(w.sequence)},
		}
		if w.streamSeq != "" {
			header.Set("Stream-Seq", w.streamSeq)
		}
		if w.key != nil {
			header.Set("Varve-Key", string(w.key))
		}
		if w.delay > 0 {
			header.Set("Varve-Deliver-At", w.sent.Add(w.delay).Format(time.RFC3339Nano))
		}
		if w.token != "" {
			header.Set("Varve-Fence-Token", w.token)
		}
		if w.archive {
			header.Set("Varve-Ack", "archive")
		}
		response, _ := r.web(http.MethodPost, fmt.Sprint(s.name, "?shard=", w.shard), header, w.values[0], statuses...)
		return response.StatusCode < http.StatusBadRequest
	}
	request := &v1.AppendRequest{Stream: s.name, Shard: &w.shard, Batch: w.batch(), TransactionId: w.transaction.GetId()}
	if w.token != "" {
		request.FenceToken = &w.token
	}
	if w.archive {
		request.Ack = v1.Ack_ACK_ARCHIVE
	}
	answer, reason := try[v1.AppendResponse](r, request, reasons...)
	if !answer.GetOffsetUnknown() {
		w.offset = answer.GetFirstOffset()
	}
	return reason == accepted
}

func (r *run) appendRecords() {
	s := r.pick(isLog)
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	if r.oneIn(10) {
		w := r.newWrite(number, r.via(s.name, viaHTTP), 1)
		w.token = oneOf(r, "", "one", "two")
		r.apply(s, w)
		return
	}
	r.write(s, number, r.via(s.name, viaKafka, viaHTTP), r.oneIn(4))
}

// write appends a few records, with the shard's fence token if the protocol can carry it.
func (r *run) write(s *stream, number uint32, via protocol, archive bool) {
	w := r.newWrite(number, via, oneOf(r, 1, 2, 4))
	if via != viaKafka {
		w.token, w.archive = s.shards[number].fence, archive
	}
	r.apply(s, w)
}

// isArchived reports whether the bucket has a write that the model has not appended yet.
func (r *run) isArchived(s *stream, w *write) bool {
	if r.objectWith(w.values[0]) != "" {
		return true
	}
	if w.via != viaKafka {
		return false
	}
	// The topic may have compressed the batch, so that a search cannot find its text.
	end := s.shards[w.shard].tail() + uint64(len(w.values))
	return r.describeShard(s, w.shard).GetArchive().GetNextOffset() >= end
}

func (r *run) apply(s *stream, w *write) {
	r.say("append to %s: %v", s.name, w)
	sh := s.shards[w.shard]
	want := !s.closed && !w.illegal && (w.token == sh.fence || w.token == "" && !sh.strict)
	if got := r.send(s, w); got != want {
		fail("the append is acknowledged: %t, want %t", got, want)
	}
	if want {
		if w.offset != check.Anywhere && w.offset != sh.tail() {
			fail("the append is acknowledged at offset %d, want %d", w.offset, sh.tail())
		}
		if (w.archive || s.settings.ackArchive && r.fault == nil) && !r.realTime && !r.isArchived(s, w) {
			fail("%s is acknowledged as archived, but is not in the bucket", w.values[0])
		}
		s.append(w.shard, w.values...)
		sh.last = w
		w.answered = time.Now()
		for _, value := range w.values {
			r.writes[value] = w
		}
	}
}

// repeatAppend sends a shard's last append again, which must store nothing.
func (r *run) repeatAppend() {
	s := r.pick(isLog)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	if sh.last == nil || sh.last.via == viaKafka && s.namespace() != "default" {
		return
	}
	r.say("repeat the append to %s: %v", s.name, sh.last)
	if !r.send(s, sh.last) && !s.closed && sh.fence == sh.last.token {
		fail("the repeated append is refused")
	}
	r.checkEnds(s, number)
}

// appendConditionally sends an append with an expected offset twice. It must be stored once.
func (r *run) appendConditionally() {
	s := r.pick(isOpen)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	if sh.strict {
		return
	}
	value := r.unique(marker)
	request := &v1.AppendRequest{
		Stream: s.name, Shard: &number, Records: []*v1.Record{{Value: []byte(value)}}, ExpectedOffset: new(sh.tail()),
	}
	where := fmt.Sprint("shard ", number)
	if r.oneIn(2) {
		request.Shard, where = nil, "any shard"
	}
	r.say("append to %s twice: %s to %s, if its next offset is %d", s.name, value, where, sh.tail())
	if request.Shard == nil && len(s.shards) > 1 {
		r.spread(s)
		expect[v1.AppendResponse](r, request, v1.Reason_REASON_INVALID_ARGUMENT)
		request.Shard = &number
	}
	once[v1.AppendResponse](r, request, v1.Reason_REASON_CONDITION_FAILED)
	s.append(number, value)
	expect[v1.AppendResponse](r, request, v1.Reason_REASON_CONDITION_FAILED)
}

func (r *run) trimShard() { r.trimSomeShard(r.fault != nil || r.realTime) }

func (r *run) trimBesideTransaction() { r.trimSomeShard(true) }

// trimSomeShard is told whether the trim may leave groups before a gap; see [run.trimUnsure].
func (r *run) trimSomeShard(unsure bool) {
	s := r.pick(isLog)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	before, via := r.between(0, sh.tail()), r.via(s.name, viaKafka)
	r.say("trim shard %d of %s before %d (%s)", number, s.name, before, via)
	if r.trimUnconfirmed(s, number, before, via) {
		call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: number, Before: before, Confirm: true})
	}
	if unsure {
		r.trimUnsure(s, number, before)
	} else {
		s.trim(number, before)
	}
}

func (r *run) fenceShard() {
	s := r.pick(isOpen)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	sh.fence = oneOf(r, "", "one", "two")
	sh.strict = r.oneIn(2) && sh.fence != ""
	if r.oneIn(3) {
		r.fenceAll(s, sh.fence, sh.strict)
		return
	}
	r.say("fence shard %d of %s with %q, strict: %t", number, s.name, sh.fence, sh.strict)
	call[v1.FenceResponse](r, &v1.FenceRequest{Stream: s.name, Shard: number, Token: sh.fence, Strict: sh.strict})
}

// follow waits at the end of every shard, as a tailing reader does. That gives empty shards a leader.
func (r *run) follow() {
	s := r.pick(isLog)
	if s == nil {
		return
	}
	r.say("follow %s", s.name)
	for number, sh := range s.shards {
		page := call[v1.ReadResponse](r, &v1.ReadRequest{
			Stream: s.name, Incarnation: &s.incarnation, Shard: uint32(number),
			Start: &v1.ReadRequest_Offset{Offset: sh.tail()}, Wait: durationpb.New(50 * time.Millisecond),
		})
		if len(page.GetRecords()) > 0 {
			fail("shard %d of %s has records after its end: %v", number, s.name, page.GetRecords())
		}
	}
}
