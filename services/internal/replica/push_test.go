package replica

import (
	"bytes"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func TestPushMatchesItsGoldenFiles(t *testing.T) {
	_, n := lone(t, Twins{})
	n.place(Propose{Group: "q", Detail: asQueue()})
	want := entry.QueuePayload{Group: "q", Settings: asQueue().Queue}
	want.Settings.Options.Push = entry.QueuePush{
		Version: 3, Created: 1e15, OverlapEnd: 2e15, Concurrency: 16, TimeoutMillis: 30_000, Cluster: 1 << 33, Incarnation: 7,
		Stream: meta.StreamName{Namespace: "a", Name: "b"}, URL: "https://example.com/" + strings.Repeat("x", 60), Secret: "new", Previous: "old",
	}
	p, before := n.progress("q"), n.r.d.state.table.groupBytes
	p.Bytes = golden.File(t, 4, "queue-push.hex", want.AppendTo(nil))
	if a := n.submit(p); a.Err != nil || n.r.d.state.table.groupBytes > before+progressGrowth(&want) {
		t.Fatalf("the entry failed, or took more space than its estimate: %v", a.Err)
	}
	state := golden.File(t, 4, "state-push.hex", n.r.d.state.Encode())
	s, err := DecodeState(state)
	if err != nil || !bytes.Equal(s.Encode(), state) || s.Positions("q")[0].Queue.Settings != want.Settings {
		t.Fatalf("the state does not decode to the push that was stored: %v", err)
	}
}
