package connect_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"runtime"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/connect"
)

const appendSession = "/varve.v1.StreamService/AppendSession"

func envelope(b []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

func field2(b []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), b)
}

func marshal(t testing.TB, m proto.Message) []byte {
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A batch has no place in the first request, however large it is.
func TestC6_ABatchBeforeTheSessionIsOpen(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	large := encode(t, batch.None, batch.Record{Value: make([]byte, 20_000)})
	opening := marshal(t, &varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/b"}})
	first := append(field2(large), opening...)
	body := append(envelope(first), envelope(nil)...)
	_, answer := w.post(w.http2, appendSession, "application/connect+proto", bytes.NewReader(body))
	if !bytes.Contains([]byte(answer), []byte("invalid_argument")) {
		t.Errorf("the session was opened: %q", answer)
	}
	if n := len(w.values("a/b")); n != 0 {
		t.Errorf("%d records were stored", n)
	}
}

func TestC6_ContentTypesInCapitals(t *testing.T) {
	w := start(t, settings{})
	w.make("a/bcd", 1)
	for _, name := range []string{"application/connect+proto", "Application/connect+proto"} {
		pr, pw := io.Pipe()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, w.url+appendSession, pr)
		r.Header.Set("Content-Type", name)
		opening := marshal(t, &varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/bcd"}})
		t.Log(len(opening))
		go func() { _, _ = pw.Write(envelope(opening)) }()
		out, err := w.http2.Do(r)
		if err == nil {
			_, err = io.ReadFull(out.Body, make([]byte, 5))
		}
		if err != nil {
			t.Errorf("%s: the session is not opened: %v", name, err)
		}
		cancel()
		_ = pw.Close()
	}
}

// Rows: C5. Clients that announce large batches and send nothing of them cost others nothing.
func TestC5_AnnouncedBytesKeepNobodyOut(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	const size = 4<<20 - 1000
	claim := envelope(marshal(t, &varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/b"}}))
	claim = binary.BigEndian.AppendUint32(append(claim, 0), size)
	claim = protowire.AppendVarint(protowire.AppendTag(claim, 2, protowire.BytesType), size-5)
	for range 80 {
		pr, pw := io.Pipe()
		defer pw.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, w.url+appendSession, pr)
		r.Header.Set("Content-Type", "application/connect+proto")
		go func() {
			if out, err := w.http2.Do(r); err == nil {
				_, _ = io.Copy(io.Discard, out.Body)
			}
		}()
		_, _ = pw.Write(claim)
	}
	time.Sleep(300 * time.Millisecond)
	if _, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{Value: make([]byte, 100_000)}}}); err != nil {
		t.Errorf("an honest client: %v", err)
	}
}

// Rows: C5. A client that does not take the end of its session is cut off in time.
func TestC5_SessionEndNotTaken(t *testing.T) {
	w := start(t, settings{edge: connect.Options{Write: 300 * time.Millisecond}})
	w.make("a/b", 1)
	conn, err := w.dial(t.Context(), "tcp", w.url[len("http://"):])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, http2.ClientPreface)
	f := http2.NewFramer(conn, conn)
	opened := make(chan int, 100)
	go func() {
		for {
			fr, err := f.ReadFrame()
			if err != nil {
				return
			}
			t.Log(fr)
			if d, ok := fr.(*http2.DataFrame); ok {
				opened <- len(d.Data())
			}
		}
	}()
	opening := envelope(marshal(t, &varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/b"}}))
	var head bytes.Buffer
	e := hpack.NewEncoder(&head)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", appendSession}, {":authority", "x"}, {"content-type", "application/connect+proto"}} {
		_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	const window = 26 // the first answer and no more
	_ = f.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	_ = f.WriteSettingsAck()
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: head.Bytes(), EndHeaders: true})
	_ = f.WriteData(1, false, opening)
	<-opened
	time.Sleep(50 * time.Millisecond)
	_ = f.WriteData(1, true, nil)
	buf := make([]byte, 4<<20)
	w.Within(10*time.Second, "the session takes no goroutine", func() bool { // A missed ping ends it only later.
		return !bytes.Contains(buf[:runtime.Stack(buf, true)], []byte("runHandler"))
	})
}
