package sdk

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/sdk/batch"
)

// drip is a producer that gets each record when all is at rest.
type drip struct {
	*fake
	p     *Producer
	at    []Position // of the records that were stored
	short int        // answers that the link's reader finished
}

// dripping runs a test with a producer whose next record goes the short way.
func dripping(t *testing.T, o ProducerOptions, test func(*testing.T, *drip)) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		f.make("ns/s", 1)
		k := &drip{fake: f, p: dial(t, f, quick()).Producer("ns/s", o)}
		k.meet()
		if k.add(3); k.short == 0 {
			t.Fatal("the short way is not taken")
		}
		test(t, k)
	})
}

// begin appends a record, and returns what waits for its answer.
func (k *drip) begin(value string) (wait func() error) {
	synctest.Wait()
	answer := make(chan error, 1)
	if err := k.p.AppendAsync(within(k.t), Record{Value: []byte(value)}, func(at Position, err error) {
		if err == nil {
			k.at = append(k.at, at)
		}
		if k.p.all[0].open != nil {
			k.short++
		}
		answer <- err
	}); err != nil {
		k.t.Fatal(err)
	}
	return func() error {
		select {
		case err := <-answer:
			return err
		case <-within(k.t).Done():
			return errors.New("no answer")
		}
	}
}

// add stores the next n records, one after the other.
func (k *drip) add(n int) {
	k.t.Helper()
	for range n {
		if err := k.begin(value(len(k.at)))(); err != nil {
			k.t.Fatal(err)
		}
	}
}

// meet has the next batches meet faults. All are answered only once the sender has let go of the
// lane: an answer that comes sooner goes the long way.
func (k *drip) meet(faults ...fault) {
	k.set(func() {
		k.fault = func(batch.Info) (next fault) {
			time.Sleep(time.Microsecond)
			if len(faults) > 0 {
				next, faults = faults[0], faults[1:]
			}
			return next
		}
	})
}

func TestC3_LoneRecordsAreStoredOnceThroughFaults(t *testing.T) {
	dripping(t, ProducerOptions{}, func(t *testing.T, k *drip) {
		for _, what := range []fault{breakBefore, breakAfter, notLeader, throttled, unsure} {
			before := k.short
			k.meet(what)
			if k.add(4); k.short == before {
				t.Errorf("after fault %d the short way is not taken again", what)
			}
		}
		once(t, k.values("ns/s", 0), k.at)
	})
}

// No record inherits a doubt with the memory of one before it.
func TestALoneRecordThatFailsSaysWhetherItMayBeStored(t *testing.T) {
	dripping(t, ProducerOptions{}, func(t *testing.T, k *drip) {
		for range 10 {
			k.meet(breakAfter, refused)
			if err := k.begin("in doubt")(); err == nil || AppliedOf(err) != AppliedUnknown {
				t.Fatalf("stored, and then refused: %v", err)
			}
			k.add(2)
			k.meet(refused)
			if err := k.begin("refused")(); err == nil || AppliedOf(err) != AppliedNo {
				t.Fatalf("refused: %v", err)
			}
			k.add(2)
		}
		if slices.Contains(k.values("ns/s", 0), "refused") {
			t.Error("a refused record is stored")
		}
	})
}

func TestTheDeliveryTimeoutRunsWhileALoneRecordIsInFlight(t *testing.T) {
	o := ProducerOptions{DeliveryTimeout: time.Second, IdleTimeout: time.Hour}
	dripping(t, o, func(t *testing.T, k *drip) {
		before := k.sessions.Load()
		time.Sleep(2 * o.DeliveryTimeout)
		if k.add(1); k.sessions.Load() != before {
			t.Error("the timeout of a record that was answered ended the session")
		}
		k.meet(stall)
		if err := k.begin("late")(); !errors.Is(err, ErrDeliveryTimeout) || AppliedOf(err) != AppliedUnknown {
			t.Fatal(err)
		}
		k.add(1)
	})
}

func TestLoneRecordsKeepASessionFromIdling(t *testing.T) {
	o := ProducerOptions{IdleTimeout: time.Second}
	dripping(t, o, func(t *testing.T, k *drip) {
		before := k.sessions.Load()
		for range 5 {
			time.Sleep(o.IdleTimeout * 2 / 3)
			k.add(1)
		}
		if k.sessions.Load() != before {
			t.Fatal("a session in use was closed")
		}
		time.Sleep(2 * o.IdleTimeout)
		if k.add(1); k.sessions.Load() == before {
			t.Error("an idle session stayed open")
		}
	})
}

func TestWhatWaitsBehindALoneRecordLeavesWithItsAnswer(t *testing.T) {
	dripping(t, ProducerOptions{MaxInFlight: 1, IdleTimeout: time.Hour}, func(t *testing.T, k *drip) {
		k.set(func() { k.fault = func(batch.Info) fault { time.Sleep(time.Millisecond); return none } })
		next := len(k.at)
		k.begin(value(next))
		k.begin(value(next + 1))
		if err := k.p.Close(within(t)); err != nil {
			t.Fatal(err)
		}
		once(t, k.values("ns/s", 0), k.at)
	})
}
