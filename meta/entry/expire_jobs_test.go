package entry

import (
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

func TestGoldenQueueWhoseJobsExpire(t *testing.T) {
	want := QueueSettings{LeaseMillis: 30_000, MaxAttempts: 5, MaxUnfinished: 10_000, Options: QueueOptions{ExpireJobs: true}}
	d := NewDecoder(golden.File(t, 6, "queue-expire-jobs.hex", want.AppendTo(nil)))
	got := d.QueueSettings()
	if err := d.Finish("queue settings"); err != nil || got != want {
		t.Errorf("settings = %+v, %v; want %+v", got, err, want)
	}
}
