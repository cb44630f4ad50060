package peer

import (
	"bytes"
	"testing"
	"time"
)

func TestTheLayoutOfACallIsFixed(t *testing.T) {
	h := CallHeader{Kind: 3, Timeout: 0x0102, Token: "to", TraceParent: "p"}
	const want = "\x03\x02\x01\x00\x00\x00\x00\x00\x00\x02to\x01p\x00"
	if got := h.append(nil); string(got) != want {
		t.Errorf("encoded header = %q, want %q", got, want)
	}
	for n := range len(want) {
		if _, _, err := parseCall([]byte(want[:n])); err == nil {
			t.Errorf("the first %d bytes of a header were accepted, want an error", n)
		}
	}
}

func FuzzParseCall(f *testing.F) {
	seed := CallHeader{Kind: 1, Timeout: time.Second, Token: "token", TraceParent: "parent", TraceState: "state"}
	f.Add(append(seed.append(nil), "request"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, request, err := parseCall(b)
		if err != nil {
			return
		}
		again, sameRequest, err := parseCall(append(h.append(nil), request...))
		if err != nil || again != h || !bytes.Equal(sameRequest, request) {
			t.Errorf("after encoding: %+v, %q, %v; want %+v, %q", again, sameRequest, err, h, request)
		}
	})
}
