package feature_test

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestReceiverRejectsAJobByAHeader(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, c pushCall) {
			status, err := strconv.Atoi(c.body)
			out.Header().Set("Varve-Reject", strconv.FormatBool(err == nil))
			if err == nil {
				out.Header().Set("Retry-After", "1")
				out.WriteHeader(status)
				_, _ = io.WriteString(out, "no such user")
			}
		})
		w.push(nil)
		rejected := []string{"422", "200", "429"}
		w.add(0, append(rejected, "good")...)
		w.called("good", 1)
		w.Eventually("the rejected jobs are dead letters", func() bool { return len(w.letters()) == len(rejected) })
		for _, letter := range w.letters() {
			w.wantCalls(string(letter.Value), 1)
			if want := "HTTP " + string(letter.Value) + ": no such user"; letter.Reason != want {
				t.Errorf("the letter's reason is %q, want %q", letter.Reason, want)
			}
		}
	})
}

func TestPushPassesATraceOn(t *testing.T) {
	parent := "00-" + strings.Repeat("a", 32) + "-" + strings.Repeat("1", 16) + "-01"
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.push(nil)
		for name, c := range map[string]struct{ parent, state, wantParent, wantState string }{
			"valid":      {parent, "vendor=1", parent, "vendor=1"},
			"bad state":  {parent, "a\r\nAuthorization: b", parent, ""},
			"bad parent": {parent + "\n", "vendor=1", "", ""},
		} {
			headers := []sdk.Header{{Key: "traceparent", Value: []byte(c.parent)}, {Key: "tracestate", Value: []byte(c.state)}}
			w.put(0, sdk.Record{Value: []byte(name), Headers: headers})
			got := w.called(name, 1).Header
			if got.Get("traceparent") != c.wantParent || got.Get("tracestate") != c.wantState {
				t.Errorf("%s: the call has the headers %v, want the parent %q and the state %q", name, got, c.wantParent, c.wantState)
			}
		}
	})
}
