package peer

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// kinds is a handler that records the kind, version and length of each message.
type kinds struct {
	mu   sync.Mutex
	list []string
}

func (k *kinds) Connected(Identity) {}

func (k *kinds) Receive(_ Identity, m Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.list = append(k.list, fmt.Sprintf("%d/%d/%d", m.Kind, m.Version, len(m.Body)))
}

func (k *kinds) String() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return strings.Join(k.list, " ")
}

// oneOfEach returns messages of known and unknown kinds, in several lengths.
func oneOfEach() []Message {
	return []Message{
		{Kind: KindNotice, Body: make([]byte, NoticeSize)},
		{Kind: KindReplica, Body: make([]byte, 200)},
		{Kind: KindNotice, Body: make([]byte, 25)},
		{Kind: KindReplica, Body: make([]byte, NoticeSize)},
		{Kind: 200, Version: 7, Body: make([]byte, 3)},
	}
}

func TestKindAndVersionArrive(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		na, nb := &loopback.Network{}, &loopback.Network{}
		a, b := start(t, identity("a", 1), na, nb), start(t, identity("b", 1), nb, na)
		defer b.stop(t)
		defer a.stop(t)
		atA, atB := &kinds{}, &kinds{}
		a.o.Handler, b.o.Handler = atA, atB
		all := map[meta.BrokerID]string{"a": "a:1", "b": "b:1"}
		b.Know(all)
		a.Know(all)
		settle()
		for _, m := range oneOfEach() {
			a.Send("b", m)
			b.Send("a", m)
		}
		settle()
		const want = "1/0/17 0/0/200 1/0/25 0/0/17 200/7/3"
		if atA.String() != want || atB.String() != want {
			t.Errorf("a received %q and b %q, want %q", atA, atB, want)
		}
	})
}

func TestTheHandshakeAgreesOrRefuses(t *testing.T) {
	for _, c := range []struct {
		name           string
		oldest, newest uint32
		refusal        string
	}{
		{"release 0.5.0 before a finalization", 1, 2, ""},
		{"this release", 2, 2, ""},
		{"later release that speaks ours", 2, 5, ""},
		{"later release that does not", 3, 5, "broker a speaks peer protocol versions 3 to 5, and broker b speaks version 2: upgrade b"},
		{"first release", 0, 0, "broker a speaks peer protocol version 1, and broker b speaks version 2: upgrade a"},
	} {
		n := &Node{o: Options{Self: identity("b", 1)}}
		err := n.checkProtocol(&peerpb.PeerHello{Broker: "a", OldestProtocol: c.oldest, NewestProtocol: c.newest})
		refusal := ""
		if err != nil {
			refusal = err.Error()
		}
		if refusal != c.refusal {
			t.Errorf("%s: refusal = %q, want %q", c.name, refusal, c.refusal)
		}
		if err != nil && !errors.Is(err, meta.ErrFormatLevel) {
			t.Errorf("%s: error = %v, want an ErrFormatLevel", c.name, err)
		}
	}
}

// dialAsFirstRelease opens the control lane of a new node b with the bytes of the first release,
// and returns the node's first frame.
func dialAsFirstRelease(t *testing.T) (link.Kind, []byte) {
	t.Helper()
	network, group := &loopback.Network{}, run.NewGroup(t.Context())
	b := New(Options{Self: identity("b", 1), Handler: &kinds{}, Group: group})
	b.Know(map[meta.BrokerID]string{"a": "a:1"})
	_, service := b.Service()
	server, listener := &http.Server{Handler: service}, network.Listen()
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })

	conn, err := link.Dial(t.Context(), &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}, "http://b:1"+linkPath, silence)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	a := identity("a", 1)
	hello, err := proto.Marshal(&peerpb.PeerHello{Cluster: a.Cluster[:], Broker: "a", Storage: a.Member.Storage[:], Boot: 1, Start: 1, Level: 1})
	if err != nil {
		t.Fatal(err)
	}
	conn.Add(0, link.Open, nil, hello)
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	header, payload := nextFrame(t, conn)
	return header.Kind, payload
}

func nextFrame(t *testing.T, conn *link.Conn) (link.Header, []byte) {
	t.Helper()
	header, err := conn.Next()
	if err != nil {
		t.Fatal(err)
	}
	payload, err := conn.Payload()
	if err != nil {
		t.Fatal(err)
	}
	return header, payload
}

func TestARefusedPeerIsToldWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind, payload := dialAsFirstRelease(t)
		if kind != link.End || !strings.HasSuffix(string(payload), "upgrade a") {
			t.Errorf("answer of kind %d: %q, want a refusal that says to upgrade a", kind, payload)
		}
	})
}
