package model

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

const transactionTimeout = 15 * time.Minute

// transaction is an open one. The model has its records as aborted until it commits, and so has a snapshot.
type transaction struct {
	namespace, id string
	via           protocol
	announces     bool // It uses Kafka's protocol from before KIP-890.
	archives      bool // Its commit waits for the bucket.
	producer      *v1.TransactionProducer
	shards        []*shard
	effects       []func() // They change the model at the commit.
}

// transact writes to some shards, lets something else happen, and ends the transaction in one of the possible ways.
func (r *run) transact() {
	first := r.pick(anyStream)
	if first == nil {
		return
	}
	t := &transaction{namespace: first.namespace(), id: oneOf(r, "t1", "t2"), via: r.via(first.name, viaKafka), announces: r.oneIn(2)}
	r.say("begin a transaction as %s/%s (%s)", t.namespace, t.id, t.via)
	r.initialize(t)
	for range 3 {
		r.writeIn(t, r.pick(func(s *stream) bool { return s.namespace() == t.namespace }))
	}
	if r.oneIn(2) {
		oneOf(r, r.hurtBroker, r.restartAll, r.outage, r.moveShard, r.drainBroker, r.idle, r.takeSnapshot, r.takeSnapshot,
			r.growStream, r.trimBesideTransaction, r.fenceShard, r.deleteStream, r.configureQueue, r.compactForAWhile, r.readAll)()
	}
	if t.via == viaKafka {
		r.commitIn(t)
	}
	how := oneOf(r, "commit", "commit", "commit", "commit", "commit", "abort", "abort", "take over", "make an operator abort", "lose")
	if len(t.effects) == 0 {
		how = "take over"
	} else if t.archives && r.oneIn(2) {
		how = "commit and restore"
	}
	r.say("%s the transaction", how)
	switch how {
	case "take over":
		former := t.producer
		r.initialize(t)
		r.checkFenced(former, first)
	case "make an operator abort":
		call[v1.AbortTransactionResponse](r, &v1.AbortTransactionRequest{Id: t.producer.GetId()})
		expect[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: t.producer, Commit: true}, v1.Reason_REASON_PRODUCER_FENCED)
		call[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: t.producer})
	case "commit and restore":
		r.snapshot()
		r.end(t, true)
		r.restore(restoration{})
		r.readAll()
	case "lose":
		r.restore(restoration{snapshot: oneOf(r, "", r.snapshot())})
		expect[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: t.producer, Commit: true}, v1.Reason_REASON_NOT_FOUND)
		r.initialize(t)
	default:
		r.end(t, how == "commit")
	}
}

// beginIn opens a transaction that writes to one stream, unless a fence or a close prevents that.
func (r *run) beginIn(s *stream) *transaction {
	t := &transaction{namespace: s.namespace(), id: oneOf(r, "t1", "t2"), via: viaConnect}
	r.say("begin a transaction as %s/%s", t.namespace, t.id)
	r.initialize(t)
	r.writeIn(t, s)
	r.writeIn(t, s)
	return t
}

// transactIn commits or aborts a transaction in one stream.
func (r *run) transactIn(s *stream) {
	if t, how := r.beginIn(s), oneOf(r, "commit", "abort"); len(t.effects) > 0 {
		r.say("%s the transaction", how)
		r.end(t, how == "commit")
	}
}

// checkFenced checks that a producer whose transaction was taken from it can neither append nor commit.
func (r *run) checkFenced(p *v1.TransactionProducer, s *stream) {
	if isOpen(s) && !s.fate.deleted {
		number, _ := r.pickShard(s)
		w := r.newWrite(number, viaConnect, 1)
		w.transaction, w.illegal, w.sequence = p, true, oneOf[int32](r, 0, 1, 3)
		tail := r.ends(s, number).GetTail()
		if r.send(s, w) && w.offset != check.Anywhere && w.offset >= tail {
			fail("a fenced producer appends %v to %s", w, s.name)
		}
	}
	expect[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: p, Commit: true}, v1.Reason_REASON_PRODUCER_FENCED)
}

// timeOutTransaction leaves a transaction open. It must be aborted after its timeout, and not before.
func (r *run) timeOutTransaction() {
	const timeout = 6 * time.Second
	s := r.pick(isUnfenced)
	if s == nil || r.realTime {
		return
	}
	r.heal()
	id := s.namespace() + "/" + r.unique("slow-")
	r.say("let a transaction of %s time out", id)
	t := &transaction{via: viaConnect}
	t.producer = call[v1.InitTransactionsResponse](r, &v1.InitTransactionsRequest{Id: id, Timeout: durationpb.New(timeout)}).GetProducer()
	time.Sleep(timeout / 3) // The time before the first append does not count.
	began := time.Now()
	r.writeIn(t, s)
	oneOf(r, r.restartAll, r.drainBroker, func() {})()
	lasts("the transaction", began.Add(timeout), time.Now().Add(2*timeout), func() bool {
		return call[v1.DescribeTransactionResponse](r, &v1.DescribeTransactionRequest{Id: id}).GetTransaction().GetState() != "aborted"
	})
	r.checkFenced(t.producer, s)
}

// readAll compares only records, because the other checks would wait for an open transaction.
func (r *run) readAll() {
	r.say("read all records")
	for _, s := range slices.DeleteFunc(r.list(""), isTable) {
		if isFeed(s) {
			r.checkFeed(s)
			continue
		}
		for number := range uint32(len(s.shards)) {
			r.checkRecords(s, number)
		}
	}
}

func (r *run) initialize(t *transaction) {
	name := t.namespace + "/" + t.id
	if t.via == viaConnect {
		t.archives = r.oneIn(4)
		t.producer = call[v1.InitTransactionsResponse](r, &v1.InitTransactionsRequest{
			Id: name, Timeout: durationpb.New(transactionTimeout), Archive: t.archives,
		}).GetProducer()
		return
	}
	ask(r, &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorType: 1, CoordinatorKey: t.id},
		func(a *kmsg.FindCoordinatorResponse) int16 { return a.ErrorCode })
	a, _ := ask(r, &kmsg.InitProducerIDRequest{Version: 2, TransactionalID: &t.id, TransactionTimeoutMillis: int32(transactionTimeout.Milliseconds())},
		func(a *kmsg.InitProducerIDResponse) int16 { return a.ErrorCode })
	t.producer = &v1.TransactionProducer{Id: name, ProducerId: a.ProducerID, Epoch: int32(a.ProducerEpoch)}
}

// version returns the first version of a request under KIP-890, or the one before.
func (t *transaction) version(first int16) int16 {
	if t.announces {
		return first - 1
	}
	return first
}

func (r *run) writeIn(t *transaction, s *stream) {
	number, _ := r.pickShard(s)
	w := r.newWrite(number, t.via, oneOf(r, 1, 3))
	if w.transaction = t.producer; s.table {
		r.awaitKeyExpiry(s)
		w.key = []byte(oneOf(r, "k1", "k2"))
		w.shard = batch.ShardOf(w.key, len(s.shards))
	}
	sh := s.shards[w.shard]
	if s.closed || sh.strict || slices.Contains(t.shards, sh) {
		return
	}
	r.say("append to %s in the transaction: %v", s.name, w)
	if t.via == viaKafka {
		r.produceIn(t, s, w)
	} else if !r.send(s, w) {
		fail("the append is refused")
	}
	t.shards = append(t.shards, sh)
	if s.table {
		t.effects = append(t.effects, func() { s.keys[string(w.key)] = w.values[len(w.values)-1] })
		return
	}
	offset := sh.tail()
	latest := &v1.ReadRequest{Stream: s.name, Incarnation: &s.incarnation, Shard: w.shard, Start: &v1.ReadRequest_FromTail{FromTail: true}}
	if page := call[v1.ReadResponse](r, latest); page.GetNextOffset() != offset || len(page.GetRecords()) > 0 {
		fail("a read of %s from the tail gets {%v}, want it to wait at the transaction's offset %d", s.name, page, offset)
	}
	if t.via == viaKafka && r.deletedAt[s.name].IsZero() && r.listOffset(s, w.shard, -1) > int64(offset) {
		fail("the last stable offset of %s is beyond the transaction's offset %d", s.name, offset)
	}
	s.append(w.shard, make([]string, len(w.values))...)
	t.effects = append(t.effects, func() {
		sh.records = sh.records[:offset]
		s.append(w.shard, w.values...)
		s.trim(w.shard, sh.start)
	})
}

func (r *run) produceIn(t *transaction, s *stream, w *write) {
	if t.announces {
		ask(r, &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: t.id, ProducerID: t.producer.GetProducerId(), ProducerEpoch: int16(t.producer.GetEpoch()),
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.topic(), Partitions: []int32{int32(w.shard)}}},
		}, func(a *kmsg.AddPartitionsToTxnResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode })
	}
	data := w.batch()
	data[22] |= 1 << 4 // The transactional attribute.
	binary.BigEndian.PutUint32(data[17:], crc.Sum(data[21:]))
	answer, _ := ask(r, &kmsg.ProduceRequest{Version: t.version(12), TransactionID: &t.id, Acks: -1, TimeoutMillis: 20000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: s.topic(), Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(w.shard), Records: data}},
	}}}, func(a *kmsg.ProduceResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode })
	w.offset = uint64(answer.Topics[0].Partitions[0].BaseOffset)
}

// commitIn adds a group's position to a Kafka transaction.
func (r *run) commitIn(t *transaction) {
	s, group := r.pickGroup()
	if s == nil || !isTopic(s) || s.queues[group] != nil {
		return
	}
	number, sh := r.pickShard(s)
	var predecessor *transaction // Its position was sent earlier, so that of t replaces it.
	if r.oneIn(3) {
		predecessor = &transaction{namespace: t.namespace, id: "t3", via: viaKafka}
		r.initialize(predecessor)
		r.sendPosition(predecessor, s, group, number, r.between(0, sh.tail()))
	}
	r.sendPosition(t, s, group, number, r.between(0, sh.tail()))
	if r.oneIn(6) {
		oneOf(r, r.hurtBroker, r.restartAll, r.takeSnapshot)()
	}
	if predecessor != nil {
		how := oneOf(r, "commit", "abort")
		r.say("%s the transaction of t3", how)
		r.end(predecessor, how == "commit")
	}
}

func (r *run) sendPosition(t *transaction, s *stream, group string, number uint32, offset uint64) {
	sh, id, epoch := s.shards[number], t.producer.GetProducerId(), int16(t.producer.GetEpoch())
	r.say("commit %d for group %s in shard %d of %s in the transaction of %s", offset, group, number, s.name, t.id)
	if t.announces {
		ask(r, &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: t.id, ProducerID: id, ProducerEpoch: epoch, Group: group},
			func(a *kmsg.AddOffsetsToTxnResponse) int16 { return a.ErrorCode })
	}
	r.findCoordinator(group)
	ask(r, &kmsg.TxnOffsetCommitRequest{
		Version: t.version(5), TransactionalID: t.id, ProducerID: id, ProducerEpoch: epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: s.topic(), Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
			{Partition: int32(number), Offset: int64(offset), LeaderEpoch: -1},
		}}},
	}, func(a *kmsg.TxnOffsetCommitResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode })
	r.checkOffsets(s, group)
	if got := r.fetchOffset(s, group, number, true); got.ErrorCode != kafka.CodeUnstableOffsetCommit {
		fail("a consumer that needs a stable offset gets %+v during the transaction", got)
	}
	s.forgotten = append(s.forgotten, group)
	t.effects = append(t.effects, func() { sh.positions[group] = offset })
}

// decide commits or aborts, and returns the producer of the next transaction.
func (r *run) decide(t *transaction, commit bool) *v1.TransactionProducer {
	if t.via == viaConnect {
		return call[v1.EndTransactionResponse](r, &v1.EndTransactionRequest{Producer: t.producer, Commit: commit}).GetProducer()
	}
	a, _ := ask(r, &kmsg.EndTxnRequest{
		Version: t.version(5), TransactionalID: t.id, ProducerID: t.producer.GetProducerId(), ProducerEpoch: int16(t.producer.GetEpoch()), Commit: commit,
	}, func(a *kmsg.EndTxnResponse) int16 { return a.ErrorCode })
	return &v1.TransactionProducer{Id: t.producer.GetId(), ProducerId: a.ProducerID, Epoch: int32(a.ProducerEpoch)}
}

// end sends the decision twice.
func (r *run) end(t *transaction, commit bool) {
	r.decide(t, commit)
	r.decide(t, commit)
	if t.via == viaConnect && !commit {
		request := &v1.EndTransactionRequest{Producer: t.producer, Commit: true}
		if _, reason := try[v1.EndTransactionResponse](r, request, v1.Reason_REASON_PRODUCER_FENCED, v1.Reason_REASON_INVALID_ARGUMENT); reason == accepted {
			fail("the commit of an aborted transaction succeeds")
		}
	}
	for i := 0; commit && i < len(t.effects); i++ {
		t.effects[i]()
	}
}
