package connect_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// linked is a client that speaks frames.
type linked struct {
	*link.Conn
	t   testing.TB
	raw net.Conn
}

func (w *world) link() *linked {
	w.t.Helper()
	l := &linked{t: w.t}
	dial := func(ctx context.Context, network, address string) (_ net.Conn, err error) {
		l.raw, err = w.dial(ctx, network, address)
		return l.raw, err
	}
	var err error
	if l.Conn, err = link.Dial(w.Context(), &http.Transport{DialContext: dial}, w.url+link.AppendPath, 5*time.Minute); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(l.Close)
	return l
}

// overLink is [bubble] with a stream a/b, and a link whose channel 1 appends to it.
func overLink(t *testing.T, s settings, f func(t *testing.T, w *world, l *linked)) {
	t.Helper()
	bubble(t, s, func(t *testing.T, w *world) {
		w.make("a/b", 1)
		l := w.link()
		l.open(1, 0)
		f(t, w, l)
	})
}

func (l *linked) ask(channel uint64, stream string, ack varvev1.Ack) {
	b, _ := proto.Marshal(&varvev1.AppendSessionOpen{Stream: stream, Ack: ack})
	l.Post(channel, link.Open, nil, b)
}

func (l *linked) open(channel uint64, ack varvev1.Ack) {
	l.t.Helper()
	if l.ask(channel, "a/b", ack); l.answer(channel).GetOpened() == nil {
		l.t.Fatal("the first answer does not open the session")
	}
}

func (l *linked) send(channel uint64, value string) {
	l.Post(channel, link.Batch, nil, one(l.t, value).GetBatch())
}

func (l *linked) expect(channel uint64, kind link.Kind, m proto.Message) {
	l.t.Helper()
	defer time.AfterFunc(time.Hour, l.Close).Stop()
	h, err := l.Next()
	b, _ := l.Payload()
	if err != nil || h.Channel != channel || h.Kind != kind || proto.Unmarshal(b, m) != nil {
		l.t.Fatalf("%+v %q, %v: want kind %d on channel %d", h, b, err, kind, channel)
	}
}

func (l *linked) answer(channel uint64) *varvev1.AppendSessionResponse {
	l.t.Helper()
	m := new(varvev1.AppendSessionResponse)
	l.expect(channel, link.Answer, m)
	return m
}

func (l *linked) stored(channel uint64, at int) {
	l.t.Helper()
	if m := l.answer(channel); m.GetResult().GetNextOffset() != uint64(at+1) {
		l.t.Fatalf("%v, want offset %d", m, at)
	}
}

func (l *linked) ended(channel uint64, why varvev1.Reason) {
	l.t.Helper()
	d := new(varvev1.ErrorDetail)
	if l.expect(channel, link.End, d); d.GetReason() != why {
		l.t.Fatalf("%v, want %v", d, why)
	}
}

// cut checks that the server hangs up, with nothing more to say.
func (l *linked) cut() {
	l.t.Helper()
	late := time.AfterFunc(2*time.Minute, l.Close)
	if h, err := l.Next(); !late.Stop() || err == nil {
		l.t.Fatalf("the link goes on: %+v", h)
	}
}

// Compressed batches go through the backlog; plain ones and refusals don't overtake them.
func TestLinkKeepsTheOrder(t *testing.T) {
	overLink(t, settings{}, func(t *testing.T, w *world, l *linked) {
		var want []string
		var own batch.Codec // its channels belong to this bubble
		for round := range nodetest.Sized(8, 3) {
			for i := range recordapi.MaxInFlight {
				b, err := own.Encode([]batch.Record{{Value: []byte(numbered(round, i))}}, []batch.Compression{batch.Zstd, batch.None, batch.None}[(round+i)%3], batch.NoProducer())
				if err != nil {
					t.Fatal(err)
				}
				if i%7 == 3 {
					b = b[:i]
				}
				l.Post(1, link.Batch, nil, b)
			}
			for i := range recordapi.MaxInFlight {
				if i%7 != 3 {
					l.stored(1, len(want))
					want = append(want, numbered(round, i))
				} else if m := l.answer(1); m.GetError().GetApplied() != varvev1.Applied_APPLIED_NO {
					t.Fatal(m)
				}
			}
		}
		if !slices.Equal(w.values("a/b"), want) {
			t.Error("the stream holds something else")
		}
	})
}

// Each round begins at another place of the channel's ring, and most need more than it has.
func TestLinkKeepsTheOrderWhileMoreAndMoreIsInFlight(t *testing.T) {
	overLink(t, settings{}, func(t *testing.T, w *world, l *linked) {
		l.open(2, varvev1.Ack_ACK_ARCHIVE)
		at := 0
		for _, n := range []int{2, 1, 3, 2, 7, 3, recordapi.MaxInFlight} {
			hold := w.Faults.Hold(fault.Fault{Op: fault.Put})
			for range n - 1 {
				l.send(2, "x")
			}
			l.Post(2, link.Batch, nil, []byte("is refused before the others are stored"))
			synctest.Wait()
			hold.Release()
			for range n - 1 {
				l.stored(2, at)
				at++
			}
			if m := l.answer(2); m.GetError() == nil {
				t.Fatal(m)
			}
		}
	})
}

func numbered(round, i int) string { return strings.Repeat(fmt.Sprint(round, i, ","), 100+round*500) }

// A full log holds no more of a link than its backlog, and loses nothing of it.
func TestLinkIsNotReadBeyondItsBacklog(t *testing.T) {
	s := settings{logBudget: 16 << 20, api: node.APIOptions{Throttle: time.Hour}, edge: connect.Options{Write: time.Hour}}
	overLink(t, s, func(t *testing.T, w *world, l *linked) {
		const sessions = 7
		for c := uint64(2); c <= sessions; c++ {
			l.open(c, 0)
		}
		hold := w.Faults.Hold(fault.Fault{Op: fault.Put})
		b := one(t, strings.Repeat("x", 256<<10)).GetBatch()
		for i := range uint64(sessions * recordapi.MaxInFlight) {
			l.Add(1+i%sessions, link.Batch, nil, b)
		}
		written := make(chan error, 1)
		go func() { written <- l.Flush() }()
		if time.Sleep(time.Second); len(written) > 0 {
			t.Errorf("the server took all of it: %v", <-written)
		}
		hold.Release()
		last := map[uint64]uint64{}
		for range sessions * recordapi.MaxInFlight {
			h, err := l.Next()
			b, _ := l.Payload()
			m := new(varvev1.AppendSessionResponse)
			if err != nil || proto.Unmarshal(b, m) != nil || m.GetResult().GetNextOffset() <= last[h.Channel] {
				t.Fatalf("behind offset %d: %v, %v", last[h.Channel], m, err)
			}
			last[h.Channel] = m.GetResult().GetNextOffset()
		}
	})
}

// Each of two links would have room for what it is sent; the server has not for both.
func TestLinksShareOneBoundOfBacklogs(t *testing.T) {
	s := settings{logBudget: 8 << 20, api: node.APIOptions{Throttle: time.Hour}, edge: connect.Options{Write: time.Hour}}
	s.flags = []string{"--memory-limit=256MiB"} // The batches that wait get 32 MiB of that.
	overLink(t, s, func(t *testing.T, w *world, first *linked) {
		const sessions = 3
		links, written := []*linked{first, w.link()}, make(chan error, 2)
		hold := w.Faults.Hold(fault.Fault{Op: fault.Put})
		b := one(t, strings.Repeat("x", 256<<10)).GetBatch()
		for _, l := range links {
			for c := range uint64(sessions) {
				l.open(2+c, 0)
			}
			for i := range uint64(sessions * recordapi.MaxInFlight) {
				l.Add(2+i%sessions, link.Batch, nil, b)
			}
			go func() { written <- l.Flush() }()
			time.Sleep(time.Second)
		}
		if len(written) != 1 {
			t.Errorf("the server took all of %d links, want 1", len(written))
		}
		hold.Release()
		for _, l := range links {
			for range sessions * recordapi.MaxInFlight {
				_, err := l.Next()
				b, _ := l.Payload()
				if m := new(varvev1.AppendSessionResponse); err != nil || proto.Unmarshal(b, m) != nil || m.GetResult() == nil {
					t.Fatalf("%v, %v", m, err)
				}
			}
		}
	})
}

// warden denies the stream "secret", and never decides about "slow".
type warden struct{}

func (warden) Authorize(ctx context.Context, _ access.Principal, want access.Action) error {
	switch {
	case want.Verb == access.Append && want.Stream == "secret":
		return meta.Errorf(meta.ErrDenied, "not you")
	case want.Stream == "slow":
		<-ctx.Done()
	}
	return ctx.Err()
}

// Nothing is stored from the fault on, and other sessions of the link go on.
func TestLinkEndsOneSessionForItsFaults(t *testing.T) {
	overLink(t, settings{api: node.APIOptions{Authorizer: warden{}}, edge: connect.Options{Arriving: 1 << 20}}, func(t *testing.T, w *world, l *linked) {
		w.make("a/secret", 1)
		l.ask(2, "a/secret", 0)
		l.ended(2, varvev1.Reason_REASON_PERMISSION_DENIED)
		l.send(2, "denied")

		l.ask(3, "a/slow", 0)
		l.send(3, "before it is open")
		l.ended(3, varvev1.Reason_REASON_INVALID_ARGUMENT)

		l.open(4, 0)
		l.Post(4, link.Batch, nil, make([]byte, link.MaxFrame))
		l.send(4, "behind one that is too large")
		l.ended(4, varvev1.Reason_REASON_INVALID_ARGUMENT)

		l.open(5, 0)
		l.send(5, strings.Repeat("x", 2<<20))
		l.send(5, "behind more than may arrive")
		l.ended(5, varvev1.Reason_REASON_THROTTLED)

		l.open(6, varvev1.Ack_ACK_ARCHIVE)
		hold := w.Faults.Hold(fault.Fault{Op: fault.Put})
		for range recordapi.MaxInFlight + 2 {
			l.send(6, "in flight")
		}
		l.send(1, strings.Repeat("x", 600<<10))
		l.stored(1, recordapi.MaxInFlight)
		hold.Release()
		for i := range recordapi.MaxInFlight {
			l.stored(6, i)
		}
		l.ended(6, varvev1.Reason_REASON_INVALID_ARGUMENT)
		if got := w.values("a/secret"); len(got) > 0 {
			t.Errorf("%q", got)
		}
	})
}

// None of it counts as a defect of the server's.
func TestLinkIsCutForMalformedFrames(t *testing.T) {
	const begun = "\x00\x00\x01\x00" + "\x01\x00\x00\x00\x00\x00\x00\x00" + "\x02" + "the first of 65536 bytes"
	for name, f := range map[string]func(l *linked){
		"unknown kind":        func(l *linked) { l.Post(1, 99, nil) },
		"an answer":           func(l *linked) { l.Post(1, link.Answer, nil) },
		"opened twice":        func(l *linked) { l.ask(1, "a/b", 0) },
		"no protobuf":         func(l *linked) { l.Post(2, link.Open, nil, []byte{0xff}) },
		"a long open":         func(l *linked) { l.ask(2, strings.Repeat("a", link.MaxOpen), 0) },
		"a long frame":        func(l *linked) { _, _ = l.raw.Write([]byte("\xff\xff\xff\xff" + begun[4:])) },
		"stalls in a batch":   func(l *linked) { _, _ = l.raw.Write([]byte(begun)) },
		"hangs up in a batch": func(l *linked) { _, _ = l.raw.Write([]byte(begun)); l.Close() },
		"takes no answer":     func(l *linked) { l.send(1, "x"); time.Sleep(2 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			overLink(t, settings{socketBuffer: 8}, func(t *testing.T, w *world, l *linked) {
				f(l)
				l.cut()
				synctest.Wait()
				if all, err := w.Registry.Gather(); err != nil || strings.Contains(fmt.Sprint(all), `"internal"`) {
					t.Errorf("an internal error was counted (%v)", err)
				}
			})
		})
	}
}

func TestLinkIsNotReadWhileAnswersPileUp(t *testing.T) {
	overLink(t, settings{socketBuffer: 4 << 10}, func(t *testing.T, _ *world, l *linked) {
		for range 60_000 {
			l.Add(1, link.Batch, nil)
		}
		if l.Flush() == nil {
			t.Error("the server took all from a client that takes no answer")
		}
	})
}

func TestDrainAnswersWhatALinkHasTaken(t *testing.T) {
	overLink(t, settings{flags: patientStop()}, func(t *testing.T, w *world, l *linked) {
		l.open(2, varvev1.Ack_ACK_ARCHIVE)
		hold := w.Faults.Hold(fault.Fault{Op: fault.Put})
		l.send(2, "under way")
		<-hold.Arrived()
		synctest.Wait() // The first request may be the journal's.
		down := make(chan error, 1)
		go func() { down <- w.Stop() }()
		l.ended(1, varvev1.Reason_REASON_UNAVAILABLE)
		synctest.Wait()
		l.send(2, "too late")
		l.ask(3, "a/b", 0)
		l.ended(3, varvev1.Reason_REASON_UNAVAILABLE)
		if time.Sleep(5 * time.Second); len(down) > 0 {
			t.Error("the server did not wait for the link")
		}
		hold.Release()
		l.stored(2, 0)
		l.ended(2, varvev1.Reason_REASON_UNAVAILABLE)
		l.cut()
		if err := <-down; !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("stop = %v, want it to report the shard that the stalled bucket kept it from archiving", err)
		}
	})
}

// Rows: B165
func TestB165_SessionsOfALinkLeaveNoGoroutines(t *testing.T) {
	overLink(t, settings{api: node.APIOptions{Authorizer: warden{}}}, func(t *testing.T, _ *world, l *linked) {
		sessions := nodetest.Sized(uint64(5000), 1000) // more than the backlog has room for, were it not given back
		before := runtime.NumGoroutine()
		for c := uint64(2); c < sessions; c++ {
			l.ask(sessions+c, "a/slow", 0)
			l.open(c, 0) // stays open
			l.Post(sessions+c, link.End, nil)
		}
		if synctest.Wait(); runtime.NumGoroutine() > before+int(sessions)/100 {
			t.Errorf("%d goroutines, %d before", runtime.NumGoroutine(), before)
		}
	})
}

// narrow is a connection that sends 200 KB a second.
type narrow struct{ net.Conn }

func (c narrow) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, 20_000) {
		if len(part) > 1000 {
			time.Sleep(time.Duration(len(part)) * 5 * time.Microsecond)
		}
		m, err := c.Conn.Write(part)
		if n += m; err != nil {
			return n, err
		}
	}
	return n, nil
}

// What one producer has queued on a slow network takes longer than a session may take to open.
func TestABusyLinkKeepsNoProducerOut(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.make("a/b", 1)
		client, err := sdk.Dial(w.url, sdk.Options{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := w.dial(ctx, network, address)
			return narrow{conn}, err
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		busy, large := client.Producer("a/b"), sdk.Record{Value: make([]byte, 500_000)}
		for range 12 {
			go func() {
				for err := error(nil); err == nil; {
					_, err = busy.Append(t.Context(), large)
				}
			}()
		}
		time.Sleep(5 * time.Second)
		if _, err := client.Producer("a/b").Append(w.Context(), sdk.Record{Value: []byte("small")}); err != nil {
			t.Error(err)
		}
	})
}
