package peer

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"path"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/run"
)

// heard is a handler that writes down what it hears.
type heard struct {
	mu   sync.Mutex
	list []string
	last []entry.Entry
}

func (h *heard) Connected(from Identity) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = append(h.list, fmt.Sprintf("%s boot %d", from.Member.Broker, from.Boot))
}

func (h *heard) Receive(from Identity, m Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = append(h.list, fmt.Sprintf("%s: %s", from.Member.Broker, m.Body))
	h.last = m.Entries
}

// all gives what was heard since the last call.
func (h *heard) all() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := fmt.Sprint(h.list)
	h.list = nil
	return out
}

func identity(broker meta.BrokerID, boot meta.BootNonce) Identity {
	return Identity{Cluster: meta.ClusterID{1}, Member: meta.Member{Broker: broker, Storage: meta.StorageID{broker[0]}}, Boot: boot, Start: uint64(boot), Level: 1}
}

// end is one broker of a test: it serves, and calls the others, over a network in memory.
type end struct {
	*Node
	heard
	group  *run.Group
	server *http.Server
	own    *loopback.Network
}

func start(t *testing.T, self Identity, own, other *loopback.Network) *end {
	e := &end{group: run.NewGroup(t.Context()), own: own}
	e.Node = New(Options{Self: self, Handler: &e.heard, Group: e.group, Dialer: NewDialer(DialOptions{DialContext: other.Dial})})
	mux := http.NewServeMux()
	mux.Handle(e.Service())
	protocols := new(http.Protocols)
	protocols.SetHTTP1(path.Base(t.Name()) == "link")
	protocols.SetUnencryptedHTTP2(true)
	e.server = &http.Server{Handler: mux, Protocols: protocols}
	listener := own.Listen()
	e.group.Go("serve", func(context.Context) error { _ = e.server.Serve(listener); return nil })
	return e
}

func (e *end) stop(t *testing.T) {
	_ = e.server.Close()
	e.group.Stop()
	if err := e.group.Wait(); err != nil {
		t.Error(err)
	}
	e.o.Dialer.CloseIdleConnections()
}

// bothWays runs a test over links, and with ports that speak HTTP/2 alone.
func bothWays(t *testing.T, f func(*testing.T)) {
	for _, way := range []string{"link", "call"} {
		t.Run(way, func(t *testing.T) { synctest.Test(t, f) })
	}
}

func pair(t *testing.T) (a, b *end) {
	na, nb := &loopback.Network{}, &loopback.Network{}
	a, b = start(t, identity("a", 1), na, nb), start(t, identity("b", 1), nb, na)
	all := map[meta.BrokerID]string{"a": "a:1", "b": "b:1"}
	b.Know(all)
	a.Know(all)
	settle()
	return a, b
}

// settle lets time pass for what is tried again.
func settle() {
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

func TestBrokersMeetAndTalk(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		a, b := pair(t)
		defer b.stop(t)
		defer a.stop(t)
		if got := a.all(); got != "[b boot 1 b boot 1]" { // one for each lane
			t.Errorf("a heard %s", got)
		}
		b.all()
		big := entry.Entry{Header: entry.Header{Kind: entry.Batch, Level: 1, LSN: 7}, Payload: bytes.Repeat([]byte("x"), 3<<20)}
		a.Send("b", Message{Body: []byte("entries"), Entries: []entry.Entry{big, big}})
		settle()
		for i := range 100 {
			a.Send("b", Message{Body: fmt.Append(nil, i)})
			b.Send("a", Message{Body: fmt.Append(nil, -i)})
		}
		a.Send("nobody", Message{Body: []byte("lost")})
		settle()
		want, back := "[a: entries", "["
		for i := range 100 {
			want += fmt.Sprintf(" a: %d", i)
			back += fmt.Sprintf("b: %d ", -i)
		}
		if got := b.all(); got != want+"]" {
			t.Errorf("b heard %s", got)
		}
		if got := a.all(); got != back[:len(back)-1]+"]" {
			t.Errorf("a heard %s", got)
		}
	})
}

func TestEntriesComeAsTheyAre(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		a, b := pair(t)
		defer b.stop(t)
		defer a.stop(t)
		sent := []entry.Entry{
			{Header: entry.Header{Kind: entry.Open, Level: 1, Epoch: 3, LSN: 8, Offset: 5, Time: 9}, Payload: []byte("opens")},
			{Header: entry.Header{Kind: entry.Batch, Level: 1, Epoch: 3, LSN: 9, Offset: 5, Time: 9}, Payload: make([]byte, 100_000)},
		}
		b.Send("a", Message{Body: []byte("m"), Entries: sent})
		settle()
		if len(a.last) != 2 || a.last[0].Header != sent[0].Header || a.last[1].Header != sent[1].Header || !bytes.Equal(a.last[1].Payload, sent[1].Payload) {
			t.Errorf("%d entries came", len(a.last))
		}
	})
}

// Rows: D10, B164. A broker that comes back is met anew, under its new boot, and what was
// meant for the one before is gone; an older start is sent away.
func TestARestartIsMetAnew(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		a, b := pair(t)
		defer b.stop(t)
		a.stop(t)
		b.all()
		b.Send("a", Message{Body: []byte("for the boot before")})
		settle()
		again := start(t, identity("a", 2), a.own, b.own)
		again.Know(map[meta.BrokerID]string{"b": "b:1"})
		settle()
		if got := b.all(); got != "[a boot 2 a boot 2]" {
			t.Errorf("b heard %s", got)
		}
		if got := again.all(); got != "[b boot 1 b boot 1]" {
			t.Errorf("a heard %s", got)
		}
		again.stop(t)
		old := start(t, identity("a", 1), a.own, b.own)
		defer old.stop(t)
		old.Know(map[meta.BrokerID]string{"b": "b:1"})
		settle()
		if got := b.all(); got != "[]" {
			t.Errorf("b took an older start: %s", got)
		}
	})
}

// A broker's registration lapses and comes back, while its connection stays whole all the
// time. Both still hear each other.
func TestABrokerThatIsForgottenForAMoment(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		a, b := pair(t)
		defer b.stop(t)
		defer a.stop(t)
		for _, one := range []struct {
			forgets       *end
			name, address string
		}{{b, "a", "a:1"}, {a, "b", "b:1"}} {
			one.forgets.Know(nil)
			one.forgets.Know(map[meta.BrokerID]string{meta.BrokerID(one.name): one.address})
			settle()
			a.all()
			b.all()
			a.Send("b", Message{Body: []byte("there")})
			b.Send("a", Message{Body: []byte("back")})
			settle()
			if x, y := a.all(), b.all(); x != "[b: back]" || y != "[a: there]" {
				t.Errorf("after %s was forgotten a heard %s, b heard %s", one.name, x, y)
			}
		}
	})
}

func TestStrangeBrokersAreSentAway(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		na, nb := &loopback.Network{}, &loopback.Network{}
		foreign := identity("a", 1)
		foreign.Cluster = meta.ClusterID{2}
		a, b := start(t, foreign, na, nb), start(t, identity("b", 1), nb, na)
		defer b.stop(t)
		defer a.stop(t)
		a.Know(map[meta.BrokerID]string{"b": "b:1"})
		b.Know(map[meta.BrokerID]string{"a": "a:1"})
		settle()
		if x, y := a.all(), b.all(); x != "[]" || y != "[]" {
			t.Errorf("a heard %s, b heard %s", x, y)
		}
	})
}

func TestALaneIsBounded(t *testing.T) {
	l := newLane()
	m := Message{Body: make([]byte, 1<<20)}
	for range 2 * laneBytes >> 20 {
		l.add(m)
	}
	if l.bytes > laneBytes {
		t.Errorf("%d bytes wait", l.bytes)
	}
	n := 0
	for list := l.take(l.turn); len(list) > 0; list = l.take(l.turn) {
		n += len(list)
	}
	if n < 30 || l.bytes != 0 {
		t.Errorf("%d messages were kept, %d bytes are left", n, l.bytes)
	}
}
