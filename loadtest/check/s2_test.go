package check_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/loadtest/check"
)

// everyOperation is a correct history with each kind of operation and outcome, and a
// second log that must stay out of the first one's export.
func everyOperation() (h *check.History, log, other check.Log) {
	log, other = check.Log{Stream: "s", Incarnation: 7}, check.Log{Stream: "s", Incarnation: 7, Shard: 1}
	records := []check.Record{{Offset: 0, Value: "foo"}, {Offset: 1, Value: "bar"}, {Offset: 2, Value: "baz"}}
	return &check.History{
		Appends: []check.Append{
			{Log: log, Value: "foo", Outcome: check.Acked, Called: 1, Returned: 2, Expected: new(uint64(0))},
			{Log: log, Client: 1, Value: "late", Outcome: check.Refused, Called: 2, Returned: 3, Expected: new(uint64(0)), Next: 1},
			{Log: check.Log{Stream: "s"}, Value: "bar", Called: 6, Token: "mine"},
			{Log: log, Client: 1, Value: "never stored", Called: 7},
			{Log: log, Client: 2, Value: "baz", Outcome: check.Acked, Called: 8, Returned: 9, Offset: check.Anywhere},
			{Log: other, Value: "elsewhere", Outcome: check.Acked, Called: 1, Returned: 2},
		},
		Fences: []check.Fence{{Log: log, Token: "mine", Outcome: check.Acked, Called: 4, Returned: 5, Next: 1}},
		Tails:  []check.Tail{{Log: log, Called: 10, Returned: 11, Next: 3}},
		Reads:  []check.Read{{Log: log, Records: records, Final: true}, {Log: log, Records: records[:2]}, {Log: log, Records: records[1:]}},
	}, log, other
}

func TestS2GoldenLines(t *testing.T) {
	h, log, other := everyOperation()
	if got := h.Logs(); !slices.Equal(got, []check.Log{log, other}) {
		t.Errorf("logs: %v", got)
	}
	var out bytes.Buffer
	if err := h.WriteS2(&out, log); err != nil {
		t.Fatal(err)
	}
	golden.File(t, 1, "s2.jsonl", out.Bytes())
	// The checker's published test vector for foo, bar, baz.
	if want := fmt.Sprintf(`{"stream_hash":%d,"tail":3}`, uint64(0x732ee99abc5002ff)); !strings.Contains(out.String(), want) {
		t.Errorf("no read ends with %s:\n%s", want, &out)
	}
}

func TestOurModelJudgesTheExportedHistory(t *testing.T) {
	h, _, _ := everyOperation()
	if r := check.Check(h); !r.OK() {
		t.Errorf("a correct history: %+v", r)
	}
	h.Fences[0].Next++
	if r := check.Check(h); r.OK() {
		t.Error("a fence that took an offset passes")
	}
}

func TestS2TailHas32Bits(t *testing.T) {
	for next, fits := range map[uint64]bool{math.MaxUint32: true, math.MaxUint32 + 1: false} {
		var out bytes.Buffer
		h := check.History{Tails: []check.Tail{{Next: next}}}
		if err := h.WriteS2(&out, check.Log{}); (err == nil) != fits || (out.Len() > 0) != fits {
			t.Errorf("tail %d: wrote %q, error %v", next, &out, err)
		}
	}
}
