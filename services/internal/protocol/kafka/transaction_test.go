package kafka_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// transactor is a transactional producer for partition 0 of topic t. A copy of it sends late requests.
type transactor struct {
	w   *world
	id  string
	old bool // It does not follow KIP-890.
	batch.Producer
}

// anywhere sends a request to one broker after another until one serves it, and checks the error code.
func anywhere[R kmsg.Response](w *world, request kmsg.Request, want int16, code func(R) int16) (r R) {
	w.t.Helper()
	w.Eventually("a broker serves "+kmsg.NameForKey(request.Key()), func() bool {
		for _, n := range w.Running() {
			c := w.dial(n)
			r = do[R](c, request)
			switch c.close(); code(r) {
			case want:
				return true
			case kafka.CodeNotCoordinator, kafka.CodeCoordinatorNotAvailable, kafka.CodeCoordinatorLoadInProgress, kafka.CodeNotLeaderOrFollower:
			default:
				w.t.Fatalf("%T: code %d, want %d", request, code(r), want)
			}
		}
		return false
	})
	return r
}

func (w *world) transactor(id string, old bool) *transactor {
	r := anywhere(w, &kmsg.InitProducerIDRequest{Version: 5, TransactionalID: &id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1},
		0, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	return &transactor{w, id, old, batch.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}}
}

func (p *transactor) version(current, old int16) int16 {
	if p.old {
		return old
	}
	return current
}

func (p *transactor) write(value string) {
	p.w.t.Helper()
	if p.old {
		anywhere(p.w, &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: p.id, ProducerID: p.ID, ProducerEpoch: p.Epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
		}, 0, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	}
	p.produce(value, 0)
	p.Sequence++
}

func (p *transactor) produce(value string, want int16) {
	p.w.t.Helper()
	r := produceTo("t", produceBatch(p.Producer, nil, value, func(b *kmsg.RecordBatch) { b.Attributes |= 0x10 }))
	r.Version, r.TransactionID = p.version(12, 9), &p.id
	anywhere(p.w, r, want, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (p *transactor) endRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{Version: p.version(5, 3), TransactionalID: p.id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit}
}

func (p *transactor) end(commit bool, want int16) {
	p.w.t.Helper()
	if r := anywhere(p.w, p.endRequest(commit), want, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode }); want == 0 && !p.old {
		p.Producer = batch.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
	}
}

func (p *transactor) positionRequest(m *groupClient, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version: 5, TransactionalID: p.id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: m.group, Generation: m.generation, MemberID: m.id,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}
}

func positionCode(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }

// wantVisible fetches up to the offset that ListOffsets gives, one batch at a time.
func (w *world) wantVisible(isolation int8, want string) {
	w.t.Helper()
	list, got := listOffsetsOf(-1, "t"), ""
	list.IsolationLevel = isolation
	end := anywhere(w, list, 0, func(r *kmsg.ListOffsetsResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }).Topics[0].Partitions[0].Offset
	for next, more := int64(0), true; more; {
		fetch := fetchOf("t", next)
		fetch.IsolationLevel, fetch.MaxBytes = isolation, 1
		p := anywhere(w, fetch, 0, func(r *kmsg.FetchResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }).Topics[0].Partitions[0]
		for _, data := range fetchedBatches(p) {
			var b kmsg.RecordBatch
			var record kmsg.Record
			w.Must(b.ReadFrom(data))
			w.Must(record.ReadFrom(b.Records))
			if listed := p.AbortedTransactions; b.Attributes != 0 && (len(listed) != 1 || listed[0].ProducerID != b.ProducerID || listed[0].FirstOffset > b.FirstOffset) {
				w.t.Fatalf("aborted transactions = %+v, want that of the marker at offset %d", listed, b.FirstOffset)
			}
			if next = b.FirstOffset + int64(b.LastOffsetDelta) + 1; b.Attributes == 0 {
				got += string(record.Value)
			}
		}
		if more = len(p.RecordBatches) > 0; !more && (next != end || isolation == 1 && p.LastStableOffset != end || got != want) {
			w.t.Fatalf("isolation %d: %q up to offset %d, stable offset %d; want %q up to %d", isolation, got, next, p.LastStableOffset, want, end)
		}
	}
}

// Rows: X1, X2, X3
func TestLateRequestsOfATransactionChangeNothing(t *testing.T) {
	for old, lateBatch := range map[bool]int16{false: kafka.CodeInvalidProducerEpoch, true: kafka.CodeInvalidTxnState} {
		bubble(t, settings{}, func(_ *testing.T, w *world) {
			w.createTopic("t", 1)
			p := w.transactor("id", old)
			first := *p
			p.write("x")
			first.produce("x", 0)
			w.dial(w.Any()).produceOne(produceAs(p.ID, p.Epoch, 1, "y"), produceFailed(kafka.CodeInvalidRecord))
			late := *p
			p.end(false, 0)
			new(late).end(false, 0)
			late.end(true, kafka.CodeInvalidTxnState)
			late.produce("y", lateBatch)
			w.wantVisible(1, "")
			for _, value := range "123" {
				if p.write(string(value)); old {
					first.produce("x", kafka.CodeOutOfOrderSequenceNumber)
				} else {
					late.end(false, kafka.CodeProducerFenced)
					late.produce("y", lateBatch)
				}
				p.end(true, 0)
			}
			w.transactor("id", old)
			p.produce("y", kafka.CodeInvalidProducerEpoch)
			w.wantVisible(1, "123")
		})
	}
}

// Rows: X3, X9, X10
func TestFetchStopsAtOpenRecordsAndCrossesAbortedOnes(t *testing.T) {
	bubble(t, hibernating(), func(_ *testing.T, w *world) {
		id := w.createWith("t", api.StreamConfig{ProducersMax: 2})
		p, other := w.transactor("a", false), w.transactor("b", true)
		first := *other
		other.write("1")
		p.write("x")
		w.dial(w.Any()).produceOne(produceAs(7, 0, 0, "2"), producedAt(2)) // It must not evict the two.
		p.write("x")
		first.produce("1", 0)
		w.wantVisible(1, "")
		other.end(true, 0)
		w.wantVisible(1, "1")
		w.wantVisible(0, "1x2x")
		p.end(false, 0)
		w.wantVisible(1, "12")
		asleep := w.awaitHibernation(id)
		w.wantVisible(1, "12")
		w.wantVisible(0, "1x2x")
		asleep()
	})
}

// heldMarkers lets a test hold the end markers that a coordinator sends to another broker.
type heldMarkers struct {
	facade.Peers
	hold *atomic.Pointer[func(send func() error) error]
}

type heldMarkerForwarder struct {
	facade.Forwarder
	peers heldMarkers
}

func (p heldMarkers) Forwarder(to api.Hop) facade.Forwarder {
	return heldMarkerForwarder{p.Peers.Forwarder(to), p}
}

func (f heldMarkerForwarder) CallTransactionPeer(ctx context.Context, id meta.ShardID, call transactionapi.TransactionCall) (transactionapi.TransactionReply, error) {
	if _, ends := call.(transactionapi.EndCall); ends {
		if hold := f.peers.hold.Load(); hold != nil {
			return transactionapi.TransactionReply{}, (*hold)(func() error {
				_, err := f.Forwarder.CallTransactionPeer(context.WithoutCancel(ctx), id, call)
				return err
			})
		}
	}
	return f.Forwarder.CallTransactionPeer(ctx, id, call)
}

// Rows: X1, X2
func TestMarkersThatAreLostRepeatedOrLate(t *testing.T) {
	var hold atomic.Pointer[func(send func() error) error]
	bubble(t, settings{brokers: 3, api: func(o *node.APIOptions) { o.Peers = heldMarkers{o.Peers, &hold} }}, func(t *testing.T, w *world) {
		id, p := w.createTopic("t", 1).Shard(0), w.transactor("id", true)
		name, err := w.Any().API.Transactions.Locate(t.Context(), w.root, "default")
		w.Must(err)
		coordinator := w.Node(name)
		p.write("1")
		w.Lead(coordinator.Others()[0], id)
		late := make(chan func() error, 1)
		hold.Store(new(func(send func() error) error {
			if err := send(); err != nil { // The coordinator may first try the shard's former leader.
				return err
			}
			hold.Store(nil)
			late <- send
			return meta.ErrUnknown
		}))
		p.end(true, 0)
		p.write("2")
		w.Must((<-late)())
		w.wantVisible(1, "1")

		hold.Store(new(func(func() error) error { return meta.ErrUnknown }))
		if r := do[*kmsg.EndTxnResponse](w.dial(coordinator), p.endRequest(true)); r.ErrorCode != kafka.CodeCoordinatorLoadInProgress {
			t.Errorf("a commit whose marker is lost gets code %d, want one to retry", r.ErrorCode)
		}
		coordinator.Kill()
		hold.Store(nil)
		p.end(true, 0)
		w.wantVisible(1, "12")
	})
}

// Rows: X5
func TestAPositionWaitsForItsTransaction(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		m, p := w.groupClient("g", ""), w.transactor("a", false)
		m.commit("t", 0, 1)
		for _, commit := range []bool{false, true} {
			anywhere(w, p.positionRequest(m, 4), 0, positionCode)
			anywhere(w, p.positionRequest(m, 5), 0, positionCode)
			m.wantPosition("t", 0, 1)
			stable := m.positionRequest("t", 0)
			stable.Version, stable.RequireStable = 7, true
			anywhere(w, stable, kafka.CodeUnstableOffsetCommit, func(r *kmsg.OffsetFetchResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
			p.end(commit, 0)
		}
		m.wantPosition("t", 0, 5)
		anywhere(w, p.positionRequest(m, 7), 0, positionCode)
		m.commit("t", 0, 8)
		p.end(true, 0)
		m.wantPosition("t", 0, 8)
	})
}

func TestRequestsOutsideATransactionLeaveTheProducerUsable(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		p := w.transactor("id", false)
		position, records := p.positionRequest(w.groupClient("g", ""), 1), produceTo("t", produceAs(p.ID, p.Epoch, 0, "x"))
		position.Version, records.Version, records.TransactionID = 4, 11, &p.id
		anywhere(w, position, kafka.CodeTransactionAbortable, positionCode)
		anywhere(w, records, kafka.CodeTransactionAbortable, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		p.end(true, kafka.CodeInvalidTxnState)
		p.end(false, 0)
		p.write("1")
		p.end(true, 0)
		w.wantVisible(1, "1")
	})
}

// A shard refuses a begin marker that is too old. The client's retry gets a new one, so the broker must not insist.
func TestARefusedPositionIsAnsweredWithoutRetries(t *testing.T) {
	withHeldCommits(t, func(_ *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		request := m.w.transactor("a", false).positionRequest(m, 4)
		holdNext(func(func() error) error { return meta.ErrUnavailable })
		m.wantCode("TxnOffsetCommit", positionCode(do[*kmsg.TxnOffsetCommitResponse](m.client, request)), kafka.CodeCoordinatorLoadInProgress)
	})
}

// Rows: X6
func TestAPositionThatIsStoredAfterARebalanceIsRefused(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, holdNext func(func(func() error) error)) {
		w, release := m.w, make(chan struct{})
		p := w.transactor("id", false)
		holdNext(func(send func() error) error {
			<-release
			return send()
		})
		m.send(p.positionRequest(m, 10))
		synctest.Wait()
		log, err := w.Any().Catalog.Stream(t.Context(), meta.InternalStream("groups"))
		w.Must(err)
		w.Lead(m.coordinator.Others()[0], log.Shard(groupapi.GroupName{Group: "g"}.Partition()))
		next := w.groupClient("g", "")
		next.id = m.id
		next.leave()
		next.wantPosition("t", 0, 1) // The next owner would start here.
		close(release)
		if positionCode(receive[*kmsg.TxnOffsetCommitResponse](m.client)) == 0 {
			t.Error("the position of the former owner is accepted")
		}
		anywhere(w, p.positionRequest(m, 10), kafka.CodeUnknownMemberID, positionCode)
	})
}

// Rows: X15
func TestARestoreFencesProducersAndFreesConsumers(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, p := w.createTopic("t", 1).Shard(0), w.transactor("id", false)
		p.write("x")
		w.Append(id, "1")
		w.Snapshot()
		c, _ := w.Restored(nodetest.CloneBucket(t, w.Bucket), restore.Options{})
		p.w = worldOf(t, settings{}, c)
		fetch := fetchOf("t", 0)
		fetch.IsolationLevel = 1
		c.Within(time.Minute, "the consumer goes on", func() bool { return len(p.w.dial(c.Any()).fetch(fetch)[0].RecordBatches) > 0 })
		p.end(true, kafka.CodeProducerFenced)
		p.w.wantVisible(1, "1")
		if next := p.w.transactor("id", false); next.ID == p.ID {
			t.Error("the producer id is given out again")
		}
	})
}

// Rows: X8
func TestAProducerTakesItsForgottenIDAgain(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		p := w.transactor("id", true)
		p.write("1")
		p.end(true, 0)
		_, err := w.Any().API.Transactions.Abort(w.t.Context(), w.root, transactionapi.AbortRequest{ID: "default/id", Delete: true})
		w.Must(err)
		p.end(true, kafka.CodeProducerFenced)
		p.end(false, kafka.CodeInvalidProducerIDMapping)
		earlier := *p
		renewal := &kmsg.InitProducerIDRequest{Version: 5, TransactionalID: &p.id, TransactionTimeoutMillis: 600_000, ProducerID: p.ID, ProducerEpoch: p.Epoch}
		code := func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode }
		r := anywhere(w, renewal, 0, code)
		anywhere(w, renewal, 0, code) // A retry does not fence the first answer.
		p.Producer = batch.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
		p.write("2")
		earlier.end(false, kafka.CodeProducerFenced)
		p.end(true, 0)
		w.wantVisible(1, "12")
	})
}

func TestAForgottenIDIsNotFencedOnAnyBroker(t *testing.T) {
	withHeldCommits(t, func(t *testing.T, m *groupClient, _ func(func(func() error) error)) {
		w := m.w
		p := w.transactor("id", false)
		_, err := w.Any().API.Transactions.Abort(t.Context(), w.root, transactionapi.AbortRequest{ID: "default/id", Delete: true})
		w.Must(err)
		for _, n := range w.Nodes {
			w.Lead(n, w.Shard("default/t", 0))
			p.produce("x", kafka.CodeInvalidProducerIDMapping)
			anywhere(w, p.positionRequest(m, 10), kafka.CodeInvalidProducerIDMapping, positionCode)
		}
	})
}

func TestOldIDsMakeRoomForGroups(t *testing.T) {
	bubble(t, settings{api: func(o *node.APIOptions) { o.GroupMemory = 64 << 10 }}, func(t *testing.T, w *world) {
		w.createTopic("t", 16)
		for id := range 18 {
			w.transactor(fmt.Sprint(id), false)
		}
		groups := 0
		commit := func() int16 {
			groups++
			return do[*kmsg.OffsetCommitResponse](w.dial(w.Any()), &kmsg.OffsetCommitRequest{
				Version: 7, Group: fmt.Sprint(groups), Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}},
			}).Topics[0].Partitions[0].ErrorCode
		}
		for commit() == 0 {
			if groups > 200 {
				t.Fatal("200 groups fit into 64 KiB, want a refusal")
			}
		}
		w.Advance(61 * time.Minute)
		w.transactor("17", false) // The coordinator loads the ids again.
		if code := commit(); code != 0 {
			t.Errorf("a new group gets code %d, want it to replace the ids that were idle for an hour", code)
		}
	})
}
