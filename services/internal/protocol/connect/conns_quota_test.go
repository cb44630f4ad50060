package connect_test

import (
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestConnectionQuota(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	w.make("free/b", 1)
	if _, err := w.Node.SDK().SetQuota(t.Context(), "a", &sdk.Quota{Connections: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
	first, second := w.link(), w.link()
	first.open(1, 0)
	first.open(2, 0)
	second.ask(1, "a/b", 0)
	second.ended(1, varvev1.Reason_REASON_RESOURCE_EXHAUSTED)
	read := func() error {
		_, err := w.streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "a/b"})
		return err
	}
	refused(t, read(), varvev1.Reason_REASON_RESOURCE_EXHAUSTED)
	w.put("free/b", "x")
	if _, err := w.streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "a/b"}); err != nil {
		t.Errorf("trim: %v", err)
	}
	if _, err := w.streams.CheckTail(t.Context(), &varvev1.CheckTailRequest{Stream: "a/b"}); err != nil {
		t.Errorf("the lookup that precedes a trim: %v", err)
	}
	first.Post(1, link.End, nil)
	first.Post(2, link.End, nil)
	w.Eventually("another connection is served", func() bool { return read() == nil })
}
