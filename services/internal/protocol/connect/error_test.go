package connect

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
)

// A protocol must get the same classification from a leader's error as from a local one.
func TestFailuresSurviveForwarding(t *testing.T) {
	for class := range api.NumClasses {
		if got := api.Classify(leaderErrorIn(wire(&api.Failure{Class: class}))).Class; got != class || wireClasses[class].reason == 0 {
			t.Errorf("class %d is sent as %v and comes back as class %d", class, wireClasses[class], got)
		}
	}
	for _, err := range []error{
		&meta.NotLeader{Leader: "b", Address: "b:1"},
		&meta.OffsetOutOfRange{Asked: 1, Start: 2, End: 3},
		&meta.ConditionFailed{Expected: 1, Actual: 2},
		&meta.SequenceGap{Producer: 1, ProducerEpoch: 2, Got: 3, Want: 4, UnknownApplied: true},
		&meta.ProducerFenced{Producer: 1, Epoch: 2, Current: 3},
		&meta.StreamClosed{Tail: 1, Lineage: 2},
		&meta.WriterRefused{Reason: meta.WriterGap, Epoch: 1, Expected: 2},
		&meta.NoQuorum{Waiting: []string{"b: down"}},
		&meta.Throttled{RetryAfter: time.Second},
		&api.StreamDeleted{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Asked: 1, Current: 2},
		&api.Rewound{Asked: 1, Current: 2, Cut: new(meta.Offset(3))},
		context.Canceled,
	} {
		want, _ := detail(err)
		if got := failureOut(api.Classify(leaderErrorIn(wire(err)))); !proto.Equal(got, want) {
			t.Errorf("%T after forwarding = %v, want %v", err, got, want)
		}
	}
	if broken := leaderErrorIn(connect.NewError(connect.CodeUnavailable, errors.New("reset"))); !api.Classify(broken).MayHaveApplied {
		t.Error("a call whose transport broke is classified as not applied")
	}
}

func TestManualListsEveryReasonWithItsCodes(t *testing.T) {
	page, err := os.ReadFile("../../../../infra/docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for line := range strings.Lines(string(page)) {
		if rest, ok := strings.CutPrefix(line, "| `REASON_"); ok {
			name, _, _ := strings.Cut(rest, "`")
			rows["REASON_"+name] = line
		}
	}
	for name, number := range varvev1.Reason_value {
		if number != 0 && !strings.Contains(rows[name], "| `Err") {
			t.Errorf("runbook.md has no row with an SDK error for %s", name)
		}
	}
	if len(rows) != len(varvev1.Reason_value)-1 {
		t.Errorf("runbook.md has %d reasons, want %d", len(rows), len(varvev1.Reason_value)-1)
	}
	for _, c := range wireClasses {
		response, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
		request.Header.Set("Content-Type", "application/json")
		if err := connect.NewErrorWriter().Write(response, request, connect.NewError(c.code, nil)); err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf("`%s` %d", c.code, response.Code); !strings.Contains(rows[c.reason.String()], want) {
			t.Errorf("the row of %s in runbook.md lacks %s", c.reason, want)
		}
	}
}
