package server_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
)

func TestLastEventIDResumesWithoutGapOrRepeat(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", " one\n  two", asText)
		first := a.follow("s?offset=-1")
		first.wantData(" one\n  two") // The connection breaks before the control event.
		a.want(204, "POST s", "three", asText)

		second := a.follow("s?offset=-1", "Last-Event-ID: "+first.lastID)
		second.wantData("three")
		second.event()
		if name, _ := second.event(); name != ":" {
			t.Errorf("an idle stream sent the event %q, want a heartbeat", name)
		}
		a.want(204, "POST s", "last", asText, "Stream-Closed: true")
		second.wantData("last")
		if _, control := second.event(); !strings.Contains(control, `"streamClosed":true`) {
			t.Errorf("last control event = %s, want streamClosed", control)
		}
		second.wantEnd()
		a.want(204, "GET s?offset=-1&live=sse", "", "Last-Event-ID: "+second.lastID)
		a.want(400, "GET s?offset=-1&live=sse", "", "Last-Event-ID: 7")
	})
}

func TestReadersAndWritersOutliveAChangeOfLeader(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "1", asText)
		w.Lead(a.node, w.shard("s"))
		readers := []*eventSource{a.follow("s?offset=-1"), w.fronts[1].follow("s?offset=-1")}
		for _, r := range readers {
			r.wantData("1")
			r.event()
		}
		w.Lead(w.Nodes[2], w.shard("s"))
		producer := []string{asText, "Producer-Id: p", "Producer-Epoch: 0", "Producer-Seq: 0"}
		a.want(200, "POST s", "2", producer...)
		w.fronts[2].node.Kill()
		a.want(204, "POST s", "2", producer...)
		a.want(204, "POST s", "3", asText)
		for _, r := range readers {
			r.wantData("23")
		}
	})
}

func TestATemporaryFailureDoesNotStopAnEventSource(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "", asText)
		open := a.follow("s?offset=now")
		open.event()
		a.node.API.Drain()
		for _, s := range []*eventSource{open, a.follow("s?offset=now")} {
			if s.wantEnd(); !s.retry {
				t.Error("a stopping broker ended an event stream without a retry line")
			}
		}
		if a.want(503, "GET s", "").Get("Retry-After") == "" {
			t.Error("status 503 came without Retry-After")
		}
	})

	for target, want := range map[string]int{"/v1/stream/s?live=sse": 200, "/v1/stream/s": 503, "/healthz": 0} {
		w := httptest.NewRecorder()
		w.Code = 0
		if ours := varvehttp.Refuse(w, httptest.NewRequest(http.MethodGet, target, nil), meta.ErrUnavailable); w.Code != want || ours != (want != 0) {
			t.Errorf("Refuse for %s = %t with status %d, want status %d", target, ours, w.Code, want)
		}
	}
}

func TestReadersAtTheTailShareOneRead(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "", asText)
		var readers []*eventSource
		for range 20 {
			r := a.follow("s?offset=now")
			r.event()
			readers = append(readers, r)
		}
		for _, value := range []string{"a", "b", "c"} {
			a.want(204, "POST s", value, asText)
			for _, r := range readers {
				r.wantData(value)
			}
		}
		if shared, own := a.metric("varve_http_chunks_total", "shared"), a.metric("varve_http_chunks_total", "own"); shared != 3 || own != 0 {
			t.Errorf("3 appends were encoded %v times for all readers and %v times for one, want 3 and 0", shared, own)
		}
	})
}

func TestAnIdleFeedKeepsItsStreamWithoutAGoroutine(t *testing.T) {
	bubble(t, settings{flags: []string{"--hibernate-after=1s"}}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "a", asText, "Stream-TTL: 2")
		s, id := a.follow("s?offset=-1"), w.shard("s")
		s.wantData("a")
		s.event()
		before, err := a.node.Catalog.Shard(t.Context(), id)
		check(t, err)
		for range 8 {
			if name, _ := s.event(); name != ":" {
				t.Fatalf("an idle stream sent the event %q, want a heartbeat", name)
			}
		}
		if after, err := a.node.Catalog.Shard(t.Context(), id); err != nil || after.Epoch != before.Epoch || after.State != before.State {
			t.Errorf("the shard is %s in epoch %d (%v), want it to stay %s in epoch %d", after.State, after.Epoch, err, before.State, before.Epoch)
		}
		synctest.Wait()
		var stacks strings.Builder
		check(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		if all := stacks.String(); !strings.Contains(all, "protocol/http.(*reader).next") || strings.Contains(all, "protocol/http.(*feed).") {
			t.Errorf("want a goroutine for the reader and none for its feed:\n%s", all)
		}

		began := time.Now() // The clock is virtual.
		a.want(204, "POST s", "b", asText)
		s.wantData("b")
		a.want(204, "DELETE s", "")
		if s.wantEnd(); time.Since(began) > 500*time.Millisecond {
			t.Errorf("the reader learned of an append and a delete after %v, want no wait for a timer", time.Since(began))
		}
	})
}

func TestEventsOverHTTP2(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.useHTTP2()
		if response := a.send("PUT s", "", asText); response.ProtoMajor != 2 || response.StatusCode != http.StatusCreated {
			t.Fatalf("PUT got status %d over %s, want 201 over HTTP/2", response.StatusCode, response.Proto)
		}
		s := a.follow("s?offset=now")
		a.follow("s?offset=now") // This reader never reads, and shares the connection.
		value := strings.Repeat("x", 100<<10)
		a.want(204, "POST s", value, asText)
		s.wantData(value)
		s.event()
		for range 10 { // This is longer than any limit for a write or an upload.
			if name, _ := s.event(); name != ":" {
				t.Fatalf("an idle stream sent the event %q, want a heartbeat", name)
			}
		}
		if got := a.metric("varve_http_live_readers", ""); got != 1 {
			t.Errorf("%v readers are connected, want the one that reads", got)
		}
		resumed := a.follow("s?offset=-1", "Last-Event-ID: "+s.lastID)
		a.want(204, "POST s", "last", asText, "Stream-Closed: true")
		for _, r := range []*eventSource{s, resumed} {
			r.wantData("last")
			r.wantEnd()
		}
	})
}

func TestASlowReaderCatchesUpAndAStalledOneIsDisconnected(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "", asText)
		fast, slow := a.follow("s?offset=now"), a.follow("s?offset=now")
		a.follow("s?offset=now") // This client never reads.
		var all strings.Builder
		for i := range 24 { // This is more than a feed keeps.
			value := fmt.Sprint(i, strings.Repeat("x", 64<<10))
			all.WriteString(value)
			a.want(204, "POST s", value, asText)
			fast.wantData(value)
		}
		slow.wantData(all.String())
		if a.metric("varve_http_chunks_total", "own") == 0 {
			t.Error("the feed kept every chunk for a slow reader")
		}
		a.want(204, "POST s", "more", asText)
		slow.wantData("more")
		for until := time.Now().Add(90 * time.Second); time.Now().Before(until); {
			fast.event()
			slow.event()
		}
		if got := a.metric("varve_http_live_readers", ""); got != 2 {
			t.Errorf("%v readers are connected, want the 2 that read", got)
		}
	})
}

func TestEveryReaderAtTheTailIsCharged(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		const rate = 64 << 10
		request := adminapi.SetQuotaRequest{Namespace: meta.DefaultNamespace}
		request.Limits[quota.BytesOut] = new(uint64(rate))
		_, err := a.node.API.Quotas.Set(t.Context(), w.root, request)
		check(t, err)
		a.want(201, "PUT s", "", asText)
		var readers []*eventSource
		for range 10 {
			readers = append(readers, a.follow("s?offset=now"))
		}
		synctest.Wait()
		value, began := strings.Repeat("x", rate), time.Now()
		a.want(204, "POST s", value, asText)
		for _, r := range readers {
			r.wantData(value)
		}
		if took := time.Since(began); took < 5*time.Second { // The clock is virtual.
			t.Errorf("10 seconds of the quota were delivered in %v", took)
		}
	})
}

// A read of the archive does not know the tail, so only a later read can tell.
func TestAReaderOfTheArchiveLearnsThatItIsUpToDate(t *testing.T) {
	bubble(t, settings{flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, w *world, a *front) {
		value := strings.Repeat("x", 300<<10)
		a.want(201, "PUT s", value, asText)
		w.awaitHibernation("s")
		s := a.follow("s?offset=-1")
		s.wantData(value)
		for name, control := s.event(); !strings.Contains(control, `"upToDate":true`); name, control = s.event() {
			if name != "control" {
				t.Fatalf("got the event %q, want a control event with upToDate", name)
			}
		}
	})
}

func TestALongPollEndsAndWakesAStream(t *testing.T) {
	bubble(t, settings{flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, w *world, a *front) {
		tail := a.want(201, "PUT s", "a", asText).next()
		began := time.Now()
		if r := a.want(204, "GET s?live=long-poll&offset="+tail, ""); r.next() != tail || time.Since(began) > 25*time.Second {
			t.Errorf("an idle long poll returned offset %s after %v, want %s within 25 s", r.next(), time.Since(began), tail)
		}
		w.awaitHibernation("s")
		if r := a.wantBody("s", "a"); r.Get("Stream-Up-To-Date") != "true" {
			t.Error("a read of a whole hibernating stream is not up to date")
		}
		failed := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			response, err := a.client.Post("http://"+a.node.Address+"/v1/stream/s", "text/plain", strings.NewReader("b"))
			if err == nil {
				err = response.Body.Close()
			}
			failed <- err
		})
		a.wantBody("s?live=long-poll&offset="+tail, "b")
		check(t, <-failed)
	})
}

func TestAnEventHasWholeCharacters(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "caf\xc3", asText)
		live := a.follow("s?offset=-1")
		live.wantData("caf")
		resume := "Last-Event-ID: " + live.lastID
		for _, step := range [][2]string{{"\xa9\xf0", "é"}, {"\x9f", ""}, {"\x98", ""}, {"\x80\r", "\U0001F600\n"}, {"\nend", "end"}} {
			a.want(204, "POST s", step[0], asText)
			w.Settle()
			live.wantData(step[1])
		}
		a.follow("s?offset=-1", resume).wantData("é\U0001F600\nend")
	})
}
