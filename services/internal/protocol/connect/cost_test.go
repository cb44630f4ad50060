package connect_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"testing"
	"time"

	"connectrpc.com/connect"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	varveconnect "github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The server reads no further request while max_in_flight of them wait.
// Rows: C5
func TestC5_InFlightIsBounded(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	w.put("a/b", "first")
	hold := w.Faults.Hold(fault.Fault{Op: fault.Put}) // nothing at level archive is answered
	s := open(t, w.Context(), w, &varvev1.AppendSessionOpen{Stream: "a/b", Ack: varvev1.Ack_ACK_ARCHIVE})
	const n = recordapi.MaxInFlight + 20
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for i := range n {
			if err := s.Send(one(t, fmt.Sprint(i))); err != nil {
				t.Error(err)
			}
		}
	}()
	<-hold.Arrived()
	<-sent
	tail := func() uint64 {
		e, err := w.streams.CheckTail(w.Context(), &varvev1.CheckTailRequest{Stream: "a/b"})
		if err != nil {
			t.Fatal(err)
		}
		return e.GetTail()
	}
	w.Eventually("all that may be in flight", func() bool { return tail() == 1+recordapi.MaxInFlight })
	for range 50 { // each a round trip, in which one more could have been read
		if got := tail(); got != 1+recordapi.MaxInFlight {
			t.Fatalf("%d are in flight, at most %d may be", got-1, recordapi.MaxInFlight)
		}
	}
	hold.Release()
	for i := range n {
		m, err := s.Receive()
		if err != nil || m.GetResult().GetFirstOffset() != uint64(1+i) {
			t.Fatalf("answer %d: %v %v", i, m, err)
		}
	}
	_ = s.CloseRequest()
	_, _ = s.Receive()
}

var sessionCount = flag.Int("sessions", 1000, "how many sessions must leave no goroutine behind")

// Rows: C5, B165
func TestB165_SessionsLeaveNothingBehind(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	w.put("a/b", "x")
	run := func(n int) {
		for i := range n {
			ctx, cancel := context.WithCancel(context.Background())
			switch i % 5 {
			case 0: // to its end
				r, err := w.streams.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}})
				if err != nil {
					t.Fatal(err)
				}
				for r.Receive() {
				}
				_ = r.Close()
			case 1: // cancelled
				r, err := w.streams.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: "a/b", Follow: true}})
				if err != nil || !r.Receive() {
					t.Fatal(err)
				}
				cancel()
				_ = r.Close()
			case 2: // refused
				r, err := w.streams.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_Offset{Offset: 9}}})
				if err == nil && r.Receive() {
					t.Fatal("not refused")
				}
				if r != nil {
					_ = r.Close()
				}
			case 3: // half-closed before it is opened
				s, err := w.streams.AppendSession(ctx)
				if err != nil {
					t.Fatal(err)
				}
				_ = s.CloseRequest()
				if _, err := s.Receive(); err == nil {
					t.Fatal("not refused")
				}
			case 4: // out of time, with an open session
				timed, stop := context.WithTimeout(ctx, 2*time.Millisecond)
				if s, err := w.streams.AppendSession(timed); err == nil {
					_ = s.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/b"}})
					for err == nil {
						_, err = s.Receive()
					}
				}
				stop()
			}
			cancel()
		}
	}
	run(100)
	before := runtime.NumGoroutine()
	sessions := nodetest.Sized(*sessionCount, 200)
	run(sessions)
	// A background job that paused during the first count has opened its watch since. A leak in one of the five kinds is twice the margin.
	w.Eventually("the goroutines of the start", func() bool { return runtime.NumGoroutine() <= before+sessions/10 })
}

// Rows: C5, B172
func TestB172_ClientsThatDoNotReadAreBounded(t *testing.T) {
	bubble(t, settings{edge: varveconnect.Options{Write: 300 * time.Millisecond}}, func(t *testing.T, w *world) {
		w.make("a/b", 1)
		big := make([]byte, 1<<20)
		for range 8 {
			w.put("a/b", string(big))
		}
		runtime.GC()
		var before, during runtime.MemStats
		runtime.ReadMemStats(&before)
		readers := nodetest.Sized(int64(50), 5)
		stalled := make([]*connect.ServerStreamForClient[varvev1.ReadSessionResponse], readers)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for i := range stalled {
			r, err := w.streams.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{
				Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}, Follow: true, Format: varvev1.Format_FORMAT_BATCHES}})
			if err != nil {
				t.Fatal(err)
			}
			stalled[i] = r // and never receives
		}
		// Others go on meanwhile, on the same connection.
		for range 20 {
			w.put("a/b", "small")
		}
		runtime.ReadMemStats(&during)
		if grown := int64(during.HeapAlloc) - int64(before.HeapAlloc); grown > readers*(8<<20) {
			t.Errorf("%d stalled readers hold %d MiB", readers, grown>>20)
		}
		// Each is cut once it has not taken a page in time.
		buf := make([]byte, 8<<20)
		sessions := func() int { return bytes.Count(buf[:runtime.Stack(buf, true)], []byte("(*readSession).run(")) }
		if sessions() == 0 {
			t.Fatal("no stack has a read session, want those of the stalled readers")
		}
		time.Sleep(300 * time.Millisecond)
		w.Eventually("the stalled sessions to be cut", func() bool { return sessions() == 0 })
		cancel()
		for _, r := range stalled {
			_ = r.Close()
		}
	})
}

// An uploader that stalls is cut, and its bytes are given back; many at once are
// refused with a way to go on, and others are served meanwhile.
// Rows: C5
func TestC5_StalledUploads(t *testing.T) {
	bubble(t, settings{edge: varveconnect.Options{Upload: 200 * time.Millisecond, Arriving: 1 << 20}}, func(t *testing.T, w *world) {
		w.make("a/b", 1)
		for _, c := range []*http.Client{w.http1, w.http2} {
			pr, pw := io.Pipe()
			go func() { _, _ = pw.Write([]byte(`{"stream":"a/b","records":[`)) }() // and no more
			status, body := w.post(c, "/varve.v1.StreamService/Append", "application/json", pr)
			if d := detailJSON(t, body); status != http.StatusServiceUnavailable || !d.GetRetryable() || d.GetApplied() != varvev1.Applied_APPLIED_NO {
				t.Errorf("%d %v", status, d)
			}
			_ = pw.Close()
		}
		_, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{Value: make([]byte, 3<<20)}}})
		if d := refused(t, err, varvev1.Reason_REASON_THROTTLED); !d.GetRetryable() || d.GetThrottled().GetRetryAfter().AsDuration() <= 0 {
			t.Errorf("%v", d)
		}
		for range 20 { // each is booked and given back
			w.put("a/b", string(make([]byte, 512<<10)))
		}
		// An idle session is no upload.
		s := open(t, w.Context(), w, &varvev1.AppendSessionOpen{Stream: "a/b"})
		for range 10 {
			if err := s.Send(one(t, string(make([]byte, 512<<10)))); err != nil {
				t.Fatal(err)
			}
			if m, err := s.Receive(); err != nil || m.GetResult() == nil {
				t.Fatalf("%v %v", m, err)
			}
		}
		_ = s.CloseRequest()
	})
}

// A client that asks for one large answer and does not take it is cut, too.
// Rows: C5
func TestC5_UnaryAnswerNotTaken(t *testing.T) {
	bubble(t, settings{flags: patientStop(), edge: varveconnect.Options{Write: 100 * time.Millisecond}}, func(t *testing.T, w *world) {
		w.make("a/b", 1)
		w.put("a/b", string(make([]byte, 3<<20)))
		conn, err := w.dial(t.Context(), "tcp", w.Address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		const body = `{"stream":"a/b","fromStart":true}`
		if _, err := fmt.Fprintf(conn, "POST /varve.v1.StreamService/Read HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body); err != nil {
			t.Fatal(err)
		}
		one := make([]byte, 1)
		_, _ = conn.Read(one)            // the answer has begun, or the server has given up already
		if err := w.Stop(); err != nil { // It waits for all answers.
			t.Error(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if n, _ := io.Copy(io.Discard, conn); n >= 4<<20 {
			t.Errorf("all %d bytes of the answer came", n)
		}
	})
}
