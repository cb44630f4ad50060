package credit

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const budget = 1600

// host is a broker that records its notices.
type host struct {
	brokers     []catalog.BrokerRow
	unreachable []meta.BrokerID
	free, limit int64
	notices     map[meta.BrokerID][]byte
}

func (h *host) Brokers() []catalog.BrokerRow               { return h.brokers }
func (h *host) Reaches(id meta.BrokerID) bool              { return !slices.Contains(h.unreachable, id) }
func (h *host) SendNotice(to meta.BrokerID, notice []byte) { h.notices[to] = notice }
func (h *host) LargestWrite() int64                        { return 0 }
func (h *host) Space() (free, total, limit int64)          { return h.free, h.limit, h.limit }

func newLedger() (*Ledger, *host) {
	h := &host{
		brokers: []catalog.BrokerRow{{ID: "b"}, {ID: "c"}},
		free:    budget, limit: budget, notices: map[meta.BrokerID][]byte{},
	}
	return New(h, budget, func() time.Time { return time.UnixMicro(0x0102) }), h
}

// noticeOf returns the notice of a broker with the given space in its log.
func noticeOf(free, limit int64) []byte {
	l, h := newLedger()
	h.free, h.limit = free, limit
	l.Connected("a")
	return h.notices["a"]
}

// ids returns one broker id for each letter.
func ids(letters string) (all []meta.BrokerID) {
	for _, letter := range letters {
		all = append(all, meta.BrokerID(letter))
	}
	return all
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestABatchWaitsWhileItsQuorumNeedsAFullBroker(t *testing.T) {
	for name, c := range map[string]struct {
		others, full, unreachable string
		admitted, skipsB          bool
	}{
		"one replica":               {full: "c", admitted: true},
		"all have space":            {others: "bc", admitted: true},
		"one of two is full":        {others: "b", full: "b"},
		"one of three is full":      {others: "bc", full: "b", admitted: true, skipsB: true},
		"two of three are full":     {others: "bc", full: "bc"},
		"two of four are full":      {others: "bcd", full: "bc"},
		"two of five are full":      {others: "bcde", full: "bc", admitted: true, skipsB: true},
		"one full, one unreachable": {others: "bc", full: "b", unreachable: "c"},
		"all are unreachable":       {others: "bc", full: "b", unreachable: "bc", admitted: true},
	} {
		l, h := newLedger()
		h.unreachable = ids(c.unreachable)
		for _, id := range ids(c.full) {
			l.Receive(id, noticeOf(0, budget))
		}
		if got := l.Book(1, ids(c.others)) == nil; got != c.admitted {
			t.Errorf("%s: admitted = %t, want %t", name, got, c.admitted)
		}
		if got := l.CanSkip("b", ids(c.others)); got != c.skipsB {
			t.Errorf("%s: CanSkip = %t, want %t", name, got, c.skipsB)
		}
		if got, want := l.AnyFull(), c.full != ""; got != want {
			t.Errorf("%s: AnyFull = %t, want %t", name, got, want)
		}
	}
}

func TestBytesInFlightAreAShareOfTheSmallestLog(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Ledger, *host)
		want   int64
	}{
		"equal logs":    {func(*Ledger, *host) {}, 100},
		"a larger log":  {func(_ *Ledger, h *host) { h.brokers[0].Capacity = 2 * budget }, 100},
		"a smaller log": {func(_ *Ledger, h *host) { h.brokers[0].Capacity = budget / 2 }, 50},
		"a small disk":  {func(l *Ledger, _ *host) { l.Receive("b", noticeOf(budget/4, budget/4)) }, 25},
		"ten leaders":   {func(_ *Ledger, h *host) { h.brokers = make([]catalog.BrokerRow, 10) }, 40},
	} {
		l, h := newLedger()
		c.change(l, h)
		var booked int64
		for booked < budget && l.Book(1, ids("bc")) == nil {
			booked++
		}
		if booked != c.want {
			t.Errorf("%s: %d bytes in flight, want %d", name, booked, c.want)
		}
	}
}

func TestAWaitingBatchIsWoken(t *testing.T) {
	fill := func(l *Ledger) { l.Receive("b", noticeOf(0, budget)) }
	for name, c := range map[string]struct{ block, free func(*Ledger) }{
		// A batch above the limit is admitted while no other is in flight.
		"by a release":    {func(l *Ledger) { l.Book(budget, ids("b")) }, func(l *Ledger) { l.Release(budget) }},
		"by a notice":     {fill, func(l *Ledger) { l.Receive("b", noticeOf(budget, budget)) }},
		"by a connection": {fill, func(l *Ledger) { l.Connected("b") }},
	} {
		l, _ := newLedger()
		c.block(l)
		wait := l.Book(1, ids("b"))
		if wait == nil || closed(wait) {
			t.Fatalf("%s: the batch was admitted or woken at once, want it to wait", name)
		}
		c.free(l)
		if !closed(wait) || l.Book(1, ids("b")) != nil {
			t.Errorf("%s: the batch still waits, want it woken and admitted", name)
		}
	}
}

func TestOnlyChangesAreAnnounced(t *testing.T) {
	l, h := newLedger()
	for _, step := range []struct {
		name        string
		free, limit int64
		force       bool
		notices     int
	}{
		{"the start", budget, budget, false, 2},
		{"a quarter is free", budget / 4, budget, false, 0},
		{"less is free", budget/4 - 1, budget, false, 2},
		{"still full", 0, budget, false, 0},
		{"forced", 0, budget, true, 2},
		{"another limit", 0, budget / 2, false, 2},
		{"free again", budget / 2, budget / 2, false, 2},
	} {
		clear(h.notices)
		h.free, h.limit = step.free, step.limit
		l.Announce(step.force)
		if len(h.notices) != step.notices {
			t.Errorf("%s: %d notices, want %d", step.name, len(h.notices), step.notices)
		}
	}
}

func TestNoticeFormat(t *testing.T) {
	notice := []byte{1, 2, 1, 0, 0, 0, 0, 0, 0, 4, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	if got := noticeOf(0, 0x0304); !bytes.Equal(got, notice) {
		t.Errorf("notice = %x, want %x", got, notice)
	}
	l, _ := newLedger()
	for _, want := range []bool{true, false} {
		if sent, changed := l.Receive("b", notice); sent != 0x0102 || changed != want {
			t.Errorf("Receive = %#x, %t; want 0x102, %t", sent, changed, want)
		}
		notice = append(notice, 0xff) // A later release may add fields.
	}
}
