package entry

import (
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

func TestGoldenQueueWithAFilterAndHeaders(t *testing.T) {
	want := QueueSettings{LeaseMillis: 30_000, MaxAttempts: 5, MaxUnfinished: 10_000, Options: QueueOptions{
		Filter: "role=user",
		Push:   QueuePush{Version: 128, URL: "https://example.com", Headers: "Authorization: Bearer x\n", ContentType: "text/csv"},
	}}
	d := NewDecoder(golden.File(t, 5, "queue-filter-headers.hex", want.AppendTo(nil)))
	if got := d.QueueSettings(); got != want || d.Finish("settings") != nil {
		t.Errorf("the settings are %#v (error %v), want %#v", got, d.Err(), want)
	}
}

func TestGoldenPushWithACreator(t *testing.T) {
	want := QueuePush{Version: 129, URL: "https://example.com", ContentType: "text/csv", Creator: "root.team"}
	d := NewDecoder(golden.File(t, 6, "push-creator.hex", want.AppendTo(nil)))
	if got := d.QueuePush(); got != want || d.Finish("push") != nil {
		t.Errorf("the push is %#v (error %v), want %#v", got, d.Err(), want)
	}
}
