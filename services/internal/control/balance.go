package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Every handover is a short pause for somebody, so few are made, and slowly.
const (
	balanceLot   = 20 // handovers in one go
	balanceEvery = time.Second
)

// tooMany reports whether a broker leads so many more than its share that evening out
// is worth the pauses. Hashing alone stays below it.
func tooMany(led, share int) bool { return led > share+share/4+10 }

// balance evens out who leads, as after a broker was gone and came back.
//
//	registrations change -> calm for BalanceAfter -> count -> lot, lot, ... -> rest
//
// Once begun with a broker it goes on down to the broker's share.
type balance struct {
	*term
	roll *roll
	due  time.Time             // zero: at rest
	led  map[meta.BrokerID]int // by registered brokers that don't drain; nil: not counted yet
	over []meta.BrokerID       // that lead too many; the first one is handing over
	last *meta.ShardID         // of its shards, the last that was looked at
}

func (t *term) balance() *balance {
	b := &balance{term: t, roll: newRoll(t.Patience, nil)}
	b.roll.prober = t.Prober
	return b
}

func (b *balance) run(ctx context.Context) error { return b.follow(ctx, "balance", b.step) }

func (b *balance) step(ctx context.Context) (time.Duration, error) {
	here, err := b.cat.Brokers(ctx)
	if err != nil {
		return 0, err
	}
	now := time.Now()
	if changed := b.roll.call(now, here); len(changed) > 0 {
		b.due, b.led = now.Add(b.BalanceAfter), nil
	}
	switch {
	case b.due.IsZero() || len(here) < 2:
		return long, nil
	case now.Before(b.due):
		return b.due.Sub(now), nil
	case b.led == nil:
		if err := b.count(ctx); err != nil {
			b.led = nil
			return 0, err
		}
	}
	if len(b.over) == 0 {
		b.due = time.Time{}
		return long, nil
	}
	return balanceEvery, b.lot(ctx)
}

// count finds out how many shards each broker leads, and for whom those are too many.
func (b *balance) count(ctx context.Context) error {
	b.led, b.over, b.last = make(map[meta.BrokerID]int), nil, nil
	for _, at := range b.roll.here {
		if at.Draining || b.Prober.Unresponsive(at.ID) {
			continue
		}
		leads, _, err := b.cat.Load(ctx, at.ID)
		if err != nil {
			return err
		}
		b.led[at.ID] = leads
	}
	for _, at := range b.roll.here {
		if n, share := b.led[at.ID], b.share(); tooMany(n, share) {
			b.over = append(b.over, at.ID)
			b.Logger.Info("moving leadership away from a broker that leads too many shards", "broker", at.ID, "leads", n, "share", share)
		}
	}
	return nil
}

func (b *balance) share() int {
	all := 0
	for _, n := range b.led {
		all += n
	}
	return all / max(len(b.led), 1)
}

// lot hands over a few shards to members that lead fewer.
func (b *balance) lot(ctx context.Context) error {
	from := b.over[0]
	rows, more, err := b.cat.Held(ctx, from, b.last, pageShards)
	if err != nil {
		return err
	}
	share := b.share()
	for left := balanceLot; len(rows) > 0 && left > 0 && b.led[from] > share; rows = rows[1:] {
		row := rows[0]
		b.last = &row.ID
		to, ok := b.heir(row, from, share)
		if !ok {
			continue
		}
		left--
		now, err := b.grant(ctx, row, to)
		switch {
		case errors.Is(err, meta.ErrNotFound):
		case err != nil:
			return err
		case now.Leader == member(to):
			b.led[from]--
			b.led[to.ID]++
		}
	}
	if b.led[from] <= share || len(rows) == 0 && !more {
		b.over, b.last = b.over[1:], nil
	}
	return nil
}

// heir is the member that leads the fewest shards, if it has less than its share.
func (b *balance) heir(row catalog.ShardRow, from meta.BrokerID, share int) (to catalog.BrokerRow, ok bool) {
	for _, at := range b.roll.here {
		fit := row.Leader.Broker == from && at.ID != from && !at.Draining && !b.Prober.Unresponsive(at.ID) && slices.Contains(row.Members, member(at))
		if fit && b.led[at.ID] < share && (!ok || b.led[at.ID] < b.led[to.ID]) {
			to, ok = at, true
		}
	}
	return to, ok
}
