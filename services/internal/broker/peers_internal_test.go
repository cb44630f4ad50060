package broker

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

func TestMessagesThatCannotBeUnderstoodAreCountedAndLoggedOnce(t *testing.T) {
	from := peer.Identity{Member: meta.Member{Broker: "a"}, Boot: 1}
	body := func(kind replica.MessageKind, boot meta.BootNonce) []byte {
		return (&replica.Message{Kind: kind, From: from.Member, Boot: boot}).AppendTo(nil)
	}
	for name, c := range map[string]struct {
		message peer.Message
		reason  string
	}{
		"unknown kind":            {peer.Message{Kind: 200}, dropUnknownKind},
		"unknown replica kind":    {peer.Message{Body: body(200, 1)}, dropUnknownKind},
		"later notice":            {peer.Message{Kind: peer.KindNotice, Version: 1, Body: make([]byte, 17)}, dropUnknownVersion},
		"later replica message":   {peer.Message{Body: append([]byte{200}, body(replica.MsgFence, 1)[1:]...)}, dropUnknownVersion},
		"short notice":            {peer.Message{Kind: peer.KindNotice, Body: make([]byte, 9)}, dropMalformed},
		"short replica message":   {peer.Message{Body: body(replica.MsgFence, 1)[:40]}, dropMalformed},
		"message of another boot": {peer.Message{Body: body(replica.MsgFence, 2)}, dropMalformed},
	} {
		var log bytes.Buffer
		registry := prometheus.NewRegistry()
		b := &Broker{events: newEvents(slog.New(slog.NewTextHandler(&log, nil)), registry)}
		b.inbox = inbox{b: b, entered: make(chan struct{})}
		close(b.inbox.entered)
		for range 3 {
			b.inbox.Receive(from, c.message)
		}
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		counted := 0.0
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == "varve_peer_messages_dropped_total" && m.GetLabel()[0].GetValue() == c.reason {
					counted = m.GetCounter().GetValue()
				}
			}
		}
		if logged := strings.Count(log.String(), "reason="+c.reason); counted != 3 || logged != 1 {
			t.Errorf("%s: counted %v times and logged %d times as %s, want 3 and 1", name, counted, logged, c.reason)
		}
	}
}

func TestANoticeMayGrow(t *testing.T) {
	if m, _, err := decodePeerMessage(peer.Identity{}, peer.Message{Kind: peer.KindNotice, Body: make([]byte, 25)}); m != nil || err != nil {
		t.Errorf("a notice with a further field: message %v, error %v; want it accepted as a notice", m, err)
	}
}
