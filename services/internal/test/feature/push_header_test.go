package feature_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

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

func TestPushSendsItsOwnHeadersAndNeverShowsThem(t *testing.T) {
	const token, url = "s3cr3t-token", "http://" + receiverAddress + "/hook"
	withPush(t, 2, func(t *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, c pushCall) {
			out.Header().Set("Varve-Reject", "true")
			_, _ = io.WriteString(out, "unknown token "+strings.ReplaceAll(c.Header.Get("Authorization"), "-", "%2D"))
		})
		configured, err := w.ConfigurePush(w.ctx, sdk.PushOptions{
			URL: url, ContentType: "application/x-ndjson", Headers: &sdk.PushHeaders{"authorization": "Bearer " + token, "X-Team": "chat"},
		})
		w.ok(err)
		w.ok(errorOf(w.ConfigurePush(w.ctx, sdk.PushOptions{URL: url + "/2", Concurrency: 2})))
		w.restartLeader(1)
		w.add(1, "first")
		if h := w.called("first", 1).Header; h.Get("Authorization") != "Bearer "+token || h.Get("X-Team") != "chat" || h.Get("Content-Type") != "application/x-ndjson" {
			t.Errorf("the call has the headers %v, want those of the push", h)
		}
		w.Eventually("the job is a dead letter", func() bool { return len(w.letters()) == 1 })
		shown := fmt.Sprint(configured, w.describePush(), w.describe(), w.letters()[0].Reason)
		if strings.Contains(shown, "s3cr3t") || !strings.Contains(shown, "X-Team") {
			t.Errorf("the push is shown as %s, want the names of its headers and no value", shown)
		}

		for name, o := range map[string]sdk.PushOptions{
			"another host":       {URL: "http://127.0.3.2/hook"},
			"two authorizations": {URL: "http://user:password@" + receiverAddress},
			"a reserved header":  {Headers: &sdk.PushHeaders{"webhook-id": token}},
			"a line break":       {Headers: &sdk.PushHeaders{"X-A": token + "\r\nX-B: 1"}},
			"a token as a name":  {Headers: &sdk.PushHeaders{"Bearer " + token: "1"}},
			"no media type":      {ContentType: "json"},
		} {
			if _, err := w.ConfigurePush(w.ctx, o); !errors.Is(err, sdk.ErrInvalid) || strings.Contains(err.Error(), token) {
				t.Errorf("%s: the error is %v, want a refusal without the token", name, err)
			}
		}
		w.ok(errorOf(w.ConfigurePush(w.ctx, sdk.PushOptions{Headers: &sdk.PushHeaders{}, DetectContentType: true})))
		w.add(0, "second")
		if h := w.called("second", 1).Header; h.Get("Authorization") != "" || !strings.HasPrefix(h.Get("Content-Type"), "text/plain") {
			t.Errorf("the call has the headers %v, want the defaults", h)
		}
	})
}

func TestPushWarnsIfItLetsItsStreamExpire(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.ok(errorOf(w.client.UpdateNamespace(w.ctx, "n", &sdk.NamespaceSettings{DefaultTtl: durationpb.New(time.Hour)}, 0)))
		w.Create("n/session", 1)
		for stream, want := range map[string]int{jobsStream: 0, "n/session": 1} {
			q := w.client.Queue(stream, "workers")
			w.ok(errorOf(q.Configure(w.ctx, sdk.QueueSettings{ExpireJobs: true})))
			configured, err := q.ConfigurePush(w.ctx, sdk.PushOptions{URL: "http://" + receiverAddress})
			w.ok(err)
			described, err := q.DescribePush(w.ctx)
			if w.ok(err); len(configured.GetWarnings()) != want || len(described.GetWarnings()) != want {
				t.Errorf("the push of %s has the warnings %q and %q, want %d", stream, configured.GetWarnings(), described.GetWarnings(), want)
			}
		}
	})
}
