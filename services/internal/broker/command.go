package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// command proposes something small and waits for its answer. Cancelling ctx ends
// the wait, not the command; the error then says that its outcome is unknown.
func (b *Broker) command(ctx context.Context, id meta.ShardID, p *replica.Propose, bytes int64) (replica.Answer, meta.Lineage, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return replica.Answer{}, 0, err
	}
	return s.command(ctx, p, bytes)
}

func (s *shard) command(ctx context.Context, p *replica.Propose, bytes int64) (replica.Answer, meta.Lineage, error) {
	return s.commandAnd(ctx, p, bytes, func() {})
}

// commandAnd is command that looks at the shard at the moment of the answer, under its
// lock: what look leaves behind is there when there is no error.
func (s *shard) commandAnd(ctx context.Context, p *replica.Propose, bytes int64, look func()) (replica.Answer, meta.Lineage, error) {
	if err := s.lead(ctx); err != nil {
		return replica.Answer{}, 0, err
	}
	release := func() {}
	if bytes > 0 {
		r, err := s.reserve(ctx, p.Kind, bytes+entry.HeaderSize)
		if err != nil {
			return replica.Answer{}, 0, err
		}
		release = r
	}
	answered := make(chan replica.Answer, 1)
	var lineage meta.Lineage
	s.propose(p, nil, func(a replica.Answer) {
		lineage = s.row.Lineage
		look()
		answered <- a
	})
	release() // The log now counts the write itself, and other leaders may need the space.
	select {
	case a := <-answered:
		if a.Err != nil {
			return a, lineage, &Failure{Err: s.b.named(a.Err), Unknown: a.Applied != replica.AppliedNo}
		}
		return a, lineage, nil
	case <-ctx.Done():
		err := meta.Errorf(meta.ErrUnknown, "shard %s: timed out; the command may still be applied: %w", s.id, context.Cause(ctx))
		return replica.Answer{}, 0, &Failure{Err: err, Unknown: true}
	}
}

// reserve takes room for a command. What a client asks for is let in only while
// there is room for a mark besides: any number of trims, fences and positions on a
// full log must not use up what archiving needs to make room.
func (s *shard) reserve(ctx context.Context, kind replica.ProposeKind, bytes int64) (release func(), err error) {
	if kind == replica.ProposeFence || kind == replica.ProposeTrim || kind == replica.ProposePosition || kind == replica.ProposeProgress {
		spare, err := s.b.log.ReserveCommand(ctx, bytes+s.b.markRoom())
		if err != nil {
			return nil, err
		}
		spare() // held on to, it would be in the way of those who make room
	}
	return s.b.log.ReserveCommand(ctx, bytes)
}

// CheckTail says where a shard begins and ends; linearizable.
func (b *Broker) CheckTail(ctx context.Context, id meta.ShardID) (Ends, error) {
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.CheckTail}, 0)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Trim moves a shard's start offset up to an offset; lower is a no-op, beyond
// the tail is an [meta.OffsetOutOfRange].
func (b *Broker) Trim(ctx context.Context, id meta.ShardID, before meta.Offset) (Ends, error) {
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.ProposeTrim, Start: before}, 64)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Fence sets a shard's fence token; an empty one takes it away. With strict,
// appends that name no token are refused too.
func (b *Broker) Fence(ctx context.Context, id meta.ShardID, token string, strict bool) (Ends, error) {
	if len(token) > entry.MaxToken {
		return Ends{}, meta.Invalidf("fence token has %d bytes: the maximum is %d", len(token), entry.MaxToken)
	}
	if token == "" && strict {
		return Ends{}, meta.Invalidf("a strict fence needs a token: without one every append would be refused")
	}
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.ProposeFence, Token: token, Strict: strict}, int64(64+len(token)))
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Lead makes this broker lead a shard, or says why it can't, and returns the
// lineage in which it does.
func (b *Broker) Lead(ctx context.Context, id meta.ShardID) (meta.Lineage, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return 0, err
	}
	if err := s.lead(ctx); err != nil {
		return 0, err
	}
	return s.lineage()
}

// lineage returns the lineage of the newest row that was read, and why the shard has ended.
func (s *shard) lineage() (meta.Lineage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.row.Lineage, s.gone
}
