package entry

import (
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

func TestGoldenResetOfAnUndeletedQueue(t *testing.T) {
	options := QueueOptions{Paused: true, PausedByUndelete: true}
	want := GroupPayload{
		Group: "workers", Offset: 7, KeepsCancelled: true,
		Queue: QueueSettings{LeaseMillis: 30_000, MaxAttempts: 10, MaxUnfinished: 10_000, Options: options},
	}
	d := NewDecoder(golden.File(t, 6, "queue-reset-undeleted.hex", want.AppendTo(nil)))
	got := d.GroupPayload()
	if err := d.Finish("group"); err != nil || got != want {
		t.Errorf("payload = %+v, %v; want %+v", got, err, want)
	}
}
