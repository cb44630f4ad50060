package runner

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// contest is a stream beside those of the loads, for which two clients compete with
// conditional appends and fences. It is in the history, and in no rate or latency.
type contest struct {
	driver.Stream
	log     check.Log
	clients [2]check.History
	final   []check.Read // once it is read back
}

// openContest makes one if a history is recorded and the system has fences.
func (r *run) openContest(ctx context.Context) error {
	if _, can := r.clients.all[0].(driver.Fencer); !can || !r.History {
		return nil
	}
	name := fmt.Sprintf("%08x-contest", r.streams[0].Run)
	r.contest = &contest{Stream: driver.Stream{Name: name, Shards: 1}, log: check.Log{Stream: name, Incarnation: 1}}
	return r.clients.next().Create(ctx, r.contest.Stream)
}

// contend has the clients take a turn at the same moments, until their crew stops.
func (r *run) contend(clients *crew) {
	if r.contest == nil {
		return
	}
	every := max(50*time.Millisecond, (r.Warmup+r.Duration)/10_000)
	for id := range r.contest.clients {
		clients.Go(func() {
			c := r.clients.next().(driver.Fencer)
			for n := 0; r.sleepUntil(clients.ctx, r.now().Truncate(every)+every) == nil; n++ {
				r.contest.turn(clients.ctx, &r.clock, c, id, n)
			}
		})
	}
}

// turn asks for the tail, and then fences, or appends there with or without its token.
func (c *contest) turn(ctx context.Context, clock *clock, client driver.Fencer, id, n int) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	h, token, asked := &c.clients[id], fmt.Sprint("client-", id), clock.now()
	next, err := client.Tail(ctx, c.Stream, 0)
	if err != nil {
		return
	}
	called := clock.now()
	h.Tails = append(h.Tails, check.Tail{Log: c.log, Called: asked, Returned: called, Next: next})
	if n%8 == 4*id {
		a := client.Fence(ctx, c.Stream, token)
		h.Fences = append(h.Fences, check.Fence{
			Client: id, Log: c.log, Token: token, Outcome: outcomes[a.Outcome], Called: called, Returned: clock.now(), Next: a.At.Offset,
		})
		return
	}
	op := check.Append{Client: id, Value: fmt.Sprint(token, "-", n), Called: called, Log: c.log, Expected: &next}
	if n%2 == 0 {
		op.Token = token
	}
	a := client.AppendIf(ctx, c.Stream, []byte(op.Value), next, op.Token)
	op.Outcome, op.Returned, op.Offset, op.Next = outcomes[a.Outcome], clock.now(), a.At.Offset, a.At.Offset
	if a.Outcome == driver.Refused && a.At.Offset == driver.NoOffset {
		op.Expected = nil // this refusal says nothing of the tail
	}
	h.Appends = append(h.Appends, op)
}

func (c *contest) readBack(ctx context.Context, client driver.Client) error {
	read := check.Read{Log: c.log, Final: true}
	err := client.Read(ctx, c.Stream, false, func(at driver.Position, value []byte) {
		read.Records = append(read.Records, check.Record{Offset: at.Offset, Value: string(value)})
	})
	if err != nil {
		return fmt.Errorf("%s: %w", c.Name, err)
	}
	c.final = []check.Read{read}
	return nil
}

func (c *contest) history() check.History {
	all := check.History{Reads: c.final}
	for _, h := range c.clients {
		all.Add(h)
	}
	return all
}
