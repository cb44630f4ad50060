package feature_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// receiveAs returns the receipts of up to n jobs.
func (w *queueWorld) receiveAs(worker string, broker int, n uint32, wait time.Duration) (receipts []string) {
	got, err := w.Nodes[broker].Client.Queues.Receive(w.ctx, &varvev1.ReceiveRequest{
		Stream: jobsStream, Group: "workers", Worker: worker, MaxRecords: n, Wait: durationpb.New(wait),
	})
	if err != nil {
		w.T.Error(err)
	}
	for _, d := range got.GetDeliveries() {
		receipts = append(receipts, d.GetReceipt())
	}
	return receipts
}

func (w *queueWorld) hasWorkers(want string) *varvev1.QueueActivity {
	w.T.Helper()
	a := w.describe().GetActivity()
	if strings.Join(a.GetWorkerNames(), " ") != want || int(a.GetWorkers()) != len(strings.Fields(want)) || a.GetPartial() {
		w.T.Fatalf("the activity is {%v}, want the workers %q", a, want)
	}
	return a
}

func TestActivityAddsUpTheWorkersOfAllBrokers(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		ok := func(_ any, err error) { t.Helper(); w.ok(err) }
		w.configure(sdk.QueueSettings{Lease: 5 * time.Minute})
		w.hasWorkers("")
		w.add(0, "a", "b", "c", "d", "e", "f")
		long, short := w.receiveAs("long", 0, 2, 0), w.receiveAs("short", 1, 4, 0)
		second := w.Nodes[1].Client.Queues
		ok(second.Reject(w.ctx, &varvev1.RejectRequest{Stream: jobsStream, Group: "workers", Receipts: short[3:]}))
		ok(second.Ack(w.ctx, &varvev1.AckRequest{Stream: jobsStream, Group: "workers", Receipts: short[:3]}))
		var waiting sync.WaitGroup
		defer waiting.Wait()
		for broker := range 2 {
			waiting.Go(func() { w.receiveAs("idle", broker, 1, 50*time.Second) })
		}
		time.Sleep(30 * time.Second)
		a := w.hasWorkers("idle long")
		if got := [...]int{int(a.GetDeliveredRate() * 33), int(a.GetDoneRate() * 33), int(a.GetFailedRate() * 33)}; got != [...]int{6, 3, 1} {
			t.Errorf("delivered, done and failed jobs in half a minute = %v, want [6 3 1]", got)
		}
		w.Advance(3 * time.Minute)
		ok(second.Extend(w.ctx, &varvev1.ExtendRequest{Stream: jobsStream, Group: "workers", Receipts: long, Worker: "long", Lease: durationpb.New(5 * time.Minute)}))
		w.Advance(3 * time.Minute)
		if a := w.hasWorkers("long"); a.GetDeliveredRate()+a.GetDoneRate() != 0 {
			t.Errorf("the activity is {%v}, want no rates", a)
		}
		ok(w.Nodes[2].Client.Queues.Ack(w.ctx, &varvev1.AckRequest{Stream: jobsStream, Group: "workers", Receipts: long}))
		w.hasWorkers("")

		w.receiveAs("", 0, 1, 0)
		if names := w.describe().GetActivity().GetWorkerNames(); len(names) != 1 || !strings.Contains(names[0], ":") {
			t.Errorf("the workers are %q, want one network address", names)
		}
		_, err := second.Receive(w.ctx, &varvev1.ReceiveRequest{Stream: jobsStream, Group: "workers", Worker: strings.Repeat("x", 129)})
		nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
	})
}

func TestActivityIsPartialWithoutABroker(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.AwaitHibernation(w.shard(0), w.internalStreams()[0].Shard(1))
		defer w.Cut(w.Nodes[0], w.Nodes[1])()
		d, err := w.Nodes[0].Client.Queues.DescribeQueue(w.ctx, &varvev1.DescribeQueueRequest{Stream: jobsStream, Group: "workers"})
		if err != nil || !d.GetActivity().GetPartial() {
			t.Errorf("the description is {%v} (error %v), want a partial activity", d, err)
		}
	}, hibernateSoon)
}
