package feature_test

import (
	"testing"

	"github.com/varve-io/varve/sdk"
)

func (w *queueWorld) configureConfirmed(s sdk.QueueSettings) {
	w.T.Helper()
	w.ok(errorOf(w.Configure(sdk.Confirmed(w.ctx), s)))
}

func TestANewFilterAsksWhileJobsAreUnfinished(t *testing.T) {
	withQueue(t, 2, func(_ *testing.T, w *queueWorld) {
		users, typo := sdk.QueueSettings{Filter: "role=user"}, sdk.QueueSettings{Filter: "role=usr"}
		w.put(1, roleRecord("user", "first", 0))
		w.configure(users) // The queue is new.
		w.configure(users)
		w.is(errorOf(w.Configure(w.ctx, typo)), sdk.ErrUnconfirmed)
		w.ok(w.expect("first#1")[0].Ack(w.ctx))

		w.put(0, roleRecord("user", "second", 0))
		w.configure(sdk.QueueSettings{NoFilter: true})
		w.is(errorOf(w.Configure(w.ctx, typo)), sdk.ErrUnconfirmed)
		w.configureConfirmed(typo)
		w.expect("")
		w.awaitEmpty()
		w.configure(users)
	})
}

func TestANewFilterOfAPushAsks(t *testing.T) {
	withPush(t, 1, func(_ *testing.T, w *pushWorld) {
		options := sdk.PushOptions{URL: "http://" + receiverAddress}
		w.ok(errorOf(w.ConfigurePush(w.ctx, options)))
		w.ok(w.Pause(w.ctx))
		w.add(0, "job")
		options.Settings.Filter = "role=usr"
		w.is(errorOf(w.ConfigurePush(w.ctx, options)), sdk.ErrUnconfirmed)
		w.ok(errorOf(w.ConfigurePush(sdk.Confirmed(w.ctx), options)))
	})
}

func TestAChangeOfOrderAsksWhileJobsRun(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		ordered, unordered := sdk.QueueSettings{Ordered: true}, sdk.QueueSettings{Unordered: true}
		w.send(keyed("a1"))
		job := w.expect("a1#1")[0]
		w.configure(unordered)
		w.is(errorOf(w.Configure(w.ctx, ordered)), sdk.ErrUnconfirmed)
		w.ok(job.Reject(w.ctx, ""))
		w.send(keyed("b1"))
		w.configure(ordered) // A job that waits is not affected.
		w.ok(w.expect("b1#1")[0].Ack(w.ctx))

		w.ok(errorOf(w.RedriveAll(w.ctx)))
		w.await("a1#1")
		w.is(errorOf(w.Configure(w.ctx, unordered)), sdk.ErrUnconfirmed)
		w.configureConfirmed(unordered)
	})
}
