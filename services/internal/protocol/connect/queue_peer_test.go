package connect

import (
	"reflect"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// queueExchange is a request and its result, with every field set that is sent between brokers.
type queueExchange struct {
	request queueapi.QueueRequest
	result  any
	// The same in the fields of CallQueueShard, as release 0.5.0 reads and writes them.
	numberedRequest, numberedResponse string
}

func sampleQueue() queueapi.QueueName {
	return queueapi.QueueName{Stream: meta.StreamName{Namespace: "n", Name: "jobs"}, Incarnation: 2, Group: "workers"}
}

func queueExchanges() []queueExchange {
	q := sampleQueue()
	settings := queueapi.QueueSettings{Lease: time.Second, MaxAttempts: 3}
	const settingsText = ` settings: {lease: {seconds: 1} max_attempts: 3}`
	push := queueapi.QueuePush{URL: "http://receiver.test", Version: 4, Stream: q.Stream, Incarnation: q.Incarnation}
	pushText := ` push: ` + strconv.Quote(string(push.AppendTo(nil)))
	var streak queueapi.QueueStreak
	streak.Succeeded.Serial, streak.Succeeded.Time = 5, 6
	streak.Failed[0].Serial, streak.Failed[0].Time = 7, 8
	const streakText = ` streak: {serials: [5, 7] times: [6, 8]}`
	receipt := queueapi.QueueReceipt{Incarnation: 2, Shard: 1, Lineage: 1, Epoch: 1, Offset: 9, Attempt: 1, Serial: 5}
	receiptText := strconv.Quote(receipt.Encode(q.Stream, q.Group))
	record := queueapi.QueueRecord{Shard: 1, AppendTime: 1e6}
	record.Value, record.Offset, record.Time = []byte("v"), 9, 2000
	const recordText = ` shard: 1 record: {offset: 9 value: "v" append_time: {seconds: 1} create_time: {seconds: 2}}`
	letter := queueapi.DeadLetter{ID: 4, Record: record, Time: 3e6}
	const letterText = ` letters: {id: 4 dead_time: {seconds: 3}` + recordText + `}`
	job := queueapi.JobStatus{State: queueapi.JobState(varvev1.JobState_JOB_STATE_DEAD), Failures: 2}
	const jobText = `{state: JOB_STATE_DEAD failures: 2}`
	status := queueapi.QueueShard{Shard: 1, Tail: 9, Settings: settings, Push: push, PausedByRestore: true}
	settlement := queueapi.QueueSettlement{
		Action: queueapi.QueueNack, Duration: time.Second, Reason: "no", Receipts: []queueapi.QueueReceipt{receipt}, UseBackoff: queueapi.QueueOff,
	}
	const redrive = queueapi.QueueResolution(peerpb.QueueResolution_QUEUE_RESOLUTION_REDRIVE)
	const discard = queueapi.QueueResolution(peerpb.QueueResolution_QUEUE_RESOLUTION_DISCARD)
	search := queueapi.QueueSearch{Key: []byte("k"), Filter: "a=b", Since: 1e6, Until: 2e6}

	return []queueExchange{{
		queueapi.ShardStatusRequest{Read: time.Second, CountBlocked: true}, queueapi.ShardStatusResult{ShardStatus: status, Next: 7},
		`op: 1 wait: {seconds: 1} limit: 1`, `status: {shard: 1 tail: 9} next: 7 paused_by_restore: true` + settingsText + pushText,
	}, {
		queueapi.ShardCreateRequest{Settings: settings, Push: push}, nil,
		`op: 2` + settingsText + pushText, ``,
	}, {
		queueapi.ShardConfigureRequest{Settings: settings}, nil,
		`op: 3` + settingsText, ``,
	}, {
		queueapi.ShardForgetRequest{}, nil,
		`op: 4`, ``,
	}, {
		queueapi.ShardWaitRequest{Timeout: time.Second}, true,
		`op: 5 wait: {seconds: 1}`, `ready: true`,
	}, {
		queueapi.ShardTakeRequest{Limit: 3}, []queueapi.Delivery{{Record: record, Receipt: receipt, Lease: time.Second, JobTimeout: time.Minute, Alone: true}},
		`op: 6 limit: 3`, `deliveries: {attempt: 1 lease: {seconds: 1} job_timeout: {seconds: 60} alone: true receipt: ` + receiptText + recordText + `}`,
	}, {
		queueapi.ShardSettleRequest{Settlement: settlement, Streak: streak}, queueapi.ShardSettleResult{Stale: []int{0}, Streak: streak},
		`op: 7 action: 2 duration: {seconds: 1} reason: "no" use_backoff: false receipts: ` + receiptText + streakText, `stale: 0` + streakText,
	}, {
		queueapi.ShardFetchRequest{Offset: 9}, &letter,
		`op: 8 from: 9`, letterText,
	}, {
		queueapi.ShardFetchRequest{Offset: 10}, (*queueapi.DeadLetter)(nil),
		`op: 8 from: 10`, ``,
	}, {
		queueapi.ShardAppendRequest{Batch: []byte("b")}, nil,
		`op: 9 batch: "b"`, ``,
	}, {
		queueapi.ShardListLettersRequest{From: 1, Until: 8, Limit: 3}, queueapi.ShardListLettersResult{Letters: []queueapi.DeadLetter{letter}, Next: 5},
		`op: 10 from: 1 until: 8 limit: 3`, `next: 5` + letterText,
	}, {
		queueapi.ShardResolveRequest{Resolution: redrive, IDs: []meta.Offset{4}, From: 1, Until: 8}, queueapi.ShardResolveResult{Count: 1, Next: 5},
		`op: 11 ids: 4 from: 1 until: 8`, `count: 1 next: 5`,
	}, {
		queueapi.ShardResolveRequest{Resolution: discard, From: 1, Until: 8}, queueapi.ShardResolveResult{Count: 7, Next: 8},
		`op: 12 from: 1 until: 8`, `count: 7 next: 8`,
	}, {
		queueapi.ShardArchiveRequest{}, nil,
		`op: 13`, ``,
	}, {
		queueapi.ShardJobRequest{Action: queueapi.LookUpJob, Source: 3, Offset: 9}, job,
		`op: 14 source_shard: 3 from: 9`, `job: ` + jobText,
	}, {
		queueapi.ShardJobRequest{Action: queueapi.CancelJob, Source: 3, Offset: 9}, job,
		`op: 15 source_shard: 3 from: 9`, `job: ` + jobText,
	}, {
		queueapi.ShardPermitRequest{Limit: 3}, queueapi.ShardPermitResult{Count: 2, Wait: time.Second},
		`op: 16 limit: 3`, `count: 2 wait: {seconds: 1}`,
	}, {
		queueapi.ShardLockRequest{Locks: queueapi.QueueKeyLocks{Origin: 1, Version: 2, Keys: []uint64{3, 4}}}, []uint64{4},
		`op: 17 locks: {origin: 1 version: 2 keys: [3, 4]}`, `keys: 4`,
	}, {
		queueapi.ShardRenewLocksRequest{Source: 3}, nil,
		`op: 18 source_shard: 3`, ``,
	}, {
		queueapi.ShardNoteCancelledRequest{Offset: 9}, nil,
		`op: 19 from: 9`, ``,
	}, {
		queueapi.ShardSetPushRequest{Push: push}, push,
		`op: 20` + pushText, pushText,
	}, {
		queueapi.ShardJobRequest{Action: queueapi.RetryJob, Source: 3, Offset: 9}, job,
		`op: 21 source_shard: 3 from: 9`, `job: ` + jobText,
	}, {
		queueapi.ShardListJobsRequest{From: 1, Limit: 3, Key: []byte("k"), All: true},
		queueapi.ShardListJobsResult{Jobs: []queueapi.ListedJob{{Offset: 9, AppendTime: 1e6, JobStatus: job}}, Next: 10},
		`op: 22 from: 1 limit: 3 search: {key: "k" all: true}`, `next: 10 jobs: {offset: 9 append_time: {seconds: 1} status: ` + jobText + `}`,
	}, {
		queueapi.ShardSearchRequest{From: 1, Search: search}, queueapi.ShardSearchResult{Found: &letter, Next: 5},
		`op: 23 from: 1 search: {key: "k" filter: "a=b" since: {seconds: 1} until: {seconds: 2}}`, `next: 5` + letterText,
	}, {
		queueapi.ShardFindPurgedRequest{From: 1}, queueapi.ShardFindPurgedResult{End: 4, Next: 5},
		`op: 24 from: 1`, `count: 4 next: 5`,
	}, {
		queueapi.ShardEraseRequest{From: 1, Until: 8}, meta.Offset(5),
		`op: 25 from: 1 until: 8`, `next: 5`,
	}, {
		queueapi.ShardShareStreakRequest{Streak: streak}, streak,
		`op: 26` + streakText, streakText,
	}, {
		queueapi.ShardQueuesRequest{}, []string{"a", "b"},
		`op: 27`, `queues: ["a", "b"]`,
	}}
}

// sent returns a message as its receiver decodes it.
func sent[M proto.Message](t *testing.T, m M) M {
	t.Helper()
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	received := m.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(data, received); err != nil {
		t.Fatal(err)
	}
	return received.(M)
}

func TestQueueCallsArriveUnchanged(t *testing.T) {
	q := sampleQueue()
	shards := []meta.ShardID{
		{Stream: q.Stream, Incarnation: q.Incarnation, Shard: 3},
		{Stream: meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group), Incarnation: 5, Shard: 1},
	}
	refusals := []queueapi.QueueRefusal{{}, {Missing: true}, {ConsumerGroup: true}, {WrongWorker: true}}
	kinds := map[reflect.Type]bool{}
	for _, e := range queueExchanges() {
		for _, id := range shards {
			call := queueapi.QueueCall{Queue: q, Shard: id, Request: e.request}
			m := sent(t, queueCallOut(&call))
			kinds[reflect.TypeOf(m.GetCall())] = true
			if got := queueCallIn(m); !reflect.DeepEqual(got, call) {
				t.Errorf("%T arrives as %+v, want %+v", e.request, got, call)
			}
		}
		for _, refusal := range refusals {
			reply := queueapi.QueueReply{Refusal: refusal, Result: e.result}
			got, err := queueReplyIn(sent(t, queueReplyOut(reply, q)), q)
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, reply) {
				t.Errorf("the reply to %T arrives as %+v, want %+v", e.request, got, reply)
			}
		}
	}
	calls := new(peerpb.RunQueueOperationRequest).ProtoReflect().Descriptor().Oneofs().ByName("call").Fields()
	if len(kinds) != calls.Len() {
		t.Errorf("queueExchanges has %d kinds of calls, want all %d", len(kinds), calls.Len())
	}
}

// Brokers of release 0.5.0 send and receive these numbers and fields, so the texts must not change.
func TestQueueCallsKeepTheFormOfRelease5(t *testing.T) {
	const address = ` stream: "n/jobs" incarnation: 2 group: "workers" internal_incarnation: 5 shard: 1`
	const refusal = ` missing: true consumer_group: true wrong_worker: true`
	q := sampleQueue()
	id := meta.ShardID{Stream: meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group), Incarnation: 5, Shard: 1}
	for _, e := range queueExchanges() {
		request := new(peerpb.CallQueueShardRequest)
		if err := prototext.Unmarshal([]byte(e.numberedRequest+address), request); err != nil {
			t.Fatalf("%T: %v", e.request, err)
		}
		call := queueapi.QueueCall{Queue: q, Shard: id, Request: e.request}
		if got := numberedQueueRequest(queueCallOut(&call)); !proto.Equal(got, request) {
			t.Errorf("%T is sent as {%v}, want {%v}", e.request, got, request)
		}
		if got := queueCallIn(typedQueueRequest(request)); !reflect.DeepEqual(got, call) {
			t.Errorf("{%v} is received as %+v, want %+v", request, got, call)
		}

		response := new(peerpb.CallQueueShardResponse)
		if err := prototext.Unmarshal([]byte(e.numberedResponse+refusal), response); err != nil {
			t.Fatalf("the reply to %T: %v", e.request, err)
		}
		reply := queueapi.QueueReply{Refusal: queueapi.QueueRefusal{Missing: true, ConsumerGroup: true, WrongWorker: true}, Result: e.result}
		if got := numberedQueueResponse(queueReplyOut(reply, q)); !proto.Equal(got, response) {
			t.Errorf("the reply to %T is sent as {%v}, want {%v}", e.request, got, response)
		}
		got, err := queueReplyIn(typedQueueResponse(request.GetOp(), response), q)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, reply) {
			t.Errorf("{%v} is received as %+v, want %+v", response, got, reply)
		}
	}
}
